# Functions for the test and for the files in pages/.

# wait_until COMMAND…: repeats the command until it succeeds.
wait_until() {
    local deadline=$((SECONDS + 60)) attempts=0
    until "$@" >/book/attempt 2>&1; do
        if ((SECONDS > deadline)); then
            echo "waited in vain for: $*"
            cat /book/attempt
            return 1
        fi
        if ((++attempts < 5)); then sleep 0.05; else sleep 0.2; fi
    done
}

# expect TEXT: the last command of the page printed TEXT.
expect() {
    grep -qF -- "$1" "$OUTPUT" || { echo "the output lacks \`$1\`:" && cat "$OUTPUT" && false; }
}

## Commands that don't end

# The command and the output file of each, by process id.
declare -A book_commands book_outputs

# launch READINESS OUTPUT CODE: runs the code as if in another terminal, and waits until it is ready.
launch() {
    set -m
    (
        trap - ERR
        set +m
        eval "$3"
        echo $? >"$2.status"
    ) >>"$2" 2>&1 <&0 &
    set +m
    disown
    book_commands[$!]=$3 book_outputs[$!]=$2
    await "$1" "$2" $!
}

# background READINESS CODE: the same for the files in pages/.
background() {
    local output
    output=$(mktemp /book/background.XXXXXX)
    launch "$1" "$output" "$2" || { cat "$output" && false; }
}

# await READINESS OUTPUT PID
await() {
    wait_until is_ready_or_gone "$@" || return
    kill -0 "$3" 2>/dev/null || { echo "(it should keep running, but has exited)" && false; }
}

is_ready_or_gone() { ! kill -0 "$3" || "$1" "$2" "$3"; }

# Conditions of readiness. Each gets the command's output file and its process id.
node_is_ready() { grep -q 'INFO ready ' "$1"; }
quickstart_is_ready() { grep -q 'Ctrl-C' "$1"; }
tunnel_is_ready() { grep -q '^Connected to' "$1"; }
needs_approval() { grep -q APPROVAL_REQUIRED "$1"; }
has_printed() { [ -s "$1" ]; }
is_connected() { has_socket established "$2"; }
is_listening() { has_socket listening "$2"; }

# has_socket STATE PID: the process or one of its descendants has such a TCP socket.
has_socket() {
    local child
    [[ $(ss -Htnp state "$1") == *"pid=$2,"* ]] && return
    for child in $(cat /proc/"$2"/task/*/children); do has_socket "$1" "$child" && return; done
    return 1
}

# stop TEXT [SIGNAL]: stops the launched commands that contain TEXT, as the reader would with Ctrl-C.
stop() {
    local pid found=
    for pid in "${!book_commands[@]}"; do
        [[ ${book_commands[$pid]} == *"$1"* ]] || continue
        kill -s "${2:-TERM}" -- "-$pid"
        wait_until is_gone "$pid"
        unset "book_commands[$pid]"
        found=yes
    done
    [ "$found" ] || { echo "nothing runs that contains \`$1\`" && false; }
}

is_gone() { ! kill -0 -- "-$1"; }

# Fails if a launched command has exited with an error since it was ready.
check_launched() {
    local pid output
    for pid in "${!book_commands[@]}"; do
        output=${book_outputs[$pid]}
        if [ -s "$output.status" ] && [ "$(<"$output.status")" != 0 ]; then
            echo "\`${book_commands[$pid]}\` exited with status $(<"$output.status"):"
            cat "$output"
            return 1
        fi
    done
}

## What pages take for granted

# node.yaml, for example.com.
write_settings() { printf 'domain: example.com\nedition: 2\ndataDir: /var/lib/octelium\n' >node.yaml; }

# start_cluster [FLAG…]: a node for example.com on port 443, with root logged in.
start_cluster() {
    write_settings
    background node_is_ready "octelium-node start --config node.yaml $*"
    log_in
}

# Logs root in, and copies ca.pem to the working directory.
log_in() {
    local data=/var/lib/octelium
    cp "$data/ca.pem" .
    octeliumctl --domain example.com --ca-file ca.pem login --auth-token - <"$data/root.token"
}

# The state after the first commands of the quick start.
start_quickstart() {
    background quickstart_is_ready 'octelium-node quickstart --edition 2'
    export OCTELIUM_HOME=$PWD/octelium-data/client
}

# The state after the first commands of the first AI gateway. Nothing listens at OLLAMA_HOST, so no local model is found.
start_ai_quickstart() {
    background quickstart_is_ready 'OLLAMA_HOST=127.0.0.1:9 octelium-node quickstart --ai --edition 2'
    export OCTELIUM_HOME=$PWD/octelium-data/client
    source "$OCTELIUM_HOME/ai.env"
}

# What `run --sandbox` needs: a /dev/tty to mount, and a bwrap that belongs to the reader's root.
allow_sandbox() {
    ln -s controlling-tty /dev/tty
    cp /usr/bin/bwrap /usr/local/bin
}

# upstream PORT: an HTTP server that responds with the request that it received.
upstream() { background is_listening "python3 /repository/node/tests/book/upstream.py $1"; }

# certificate CHAIN KEY NAME…: a self-signed certificate for the names.
certificate() {
    local names
    names=$(printf 'DNS:%s,' "${@:3}")
    mkdir -p "$(dirname "$1")" "$(dirname "$2")"
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90 -out "$1" -keyout "$2" \
        -subj "/CN=$3" -addext "subjectAltName=${names%,}" -addext basicConstraints=CA:FALSE
}

# resource KIND NAME [SPEC]: applies a resource. SPEC is YAML on one line.
resource() { printf 'kind: %s\nmetadata: {name: %s}\nspec: %s\n' "$1" "$2" "${3:-"{}"}" | octeliumctl apply -; }

# service NAME: applies a public HTTP Service for port 8000.
service() {
    resolve "$1.example.com" 127.0.0.1
    resource Service "$1" "{mode: HTTP, isPublic: true, config: {upstream: {url: 'http://localhost:8000'}}}"
}

# token_of USER: prints an access token of a new Session.
token_of() {
    local home
    home=$(mktemp -d)
    octeliumctl create credential "book-$RANDOM" --user "$1" -o json | jq -r .authenticationToken.authenticationToken |
        octeliumctl --homedir "$home" --domain example.com --ca-file ca.pem login --auth-token - >&2
    octeliumctl --homedir "$home" token
}

# resolve NAME ADDRESS: sets the address of a name.
resolve() { sed -i -e "1i $2 $1" -e "/ $1\$/d" /etc/hosts; }

# call URL [ARGUMENT…]: a request with root's token.
call() { curl -sS --cacert ca.pem -H "Authorization: Bearer $(octeliumctl token)" "$@"; }

# A Service my-api, and two requests of the User alice in the access log: one allowed, one denied.
make_traffic() {
    local token
    upstream 8000
    service my-api
    resource User alice "{type: HUMAN, authorization: {inlinePolicies: [{spec: {rules: [
        {name: read, effect: ALLOW, condition: {match: 'ctx.request.http.method == \"GET\"'}}]}}]}}"
    token=$(token_of alice)
    curl -fsS --cacert ca.pem -H "Authorization: Bearer $token" https://my-api.example.com/allowed
    curl -sS --cacert ca.pem -H "Authorization: Bearer $token" -X DELETE https://my-api.example.com/denied
    wait_until is_logged /allowed
    wait_until is_logged /denied
}

is_logged() { [[ $(octeliumctl logs) == *"$1"* ]]; }

## The examples

# enter_example NAME: goes to a copy of examples/NAME.
enter_example() { cp -r "/repository/examples/$1" . && cd "$1" && rm -rf octelium-data; }

# is_caught FILE SCRIPT: a policy test in manifests/ fails once sed has put this mistake into the file.
is_caught() {
    local copy status=0
    copy=$(mktemp -d)
    cp manifests/* "$copy"
    sed -i "$2" "$copy/$1"
    octelium-node test "$copy" --edition 2 || status=$?
    [ $status = 1 ] || { echo "the tests should fail after \`$2\` in $1" && false; }
}
