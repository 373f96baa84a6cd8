start_cluster
for server in web:fetch:9001 crm:find:9002 mail:send:9003; do
    IFS=: read -r name tool port <<<"$server"
    sed "s/\"echo\"/\"$tool\"/" /repository/node/tests/mcp/stdio.py >"$name.py"
    background is_listening "octeliumctl mcp serve --listen 127.0.0.1:$port -- python3 $name.py"
done
resolve tools.example.com 127.0.0.1
octeliumctl create group support
octeliumctl create user sam --group support
octeliumctl create credential sam-login --user sam -o json | jq -r .authenticationToken.authenticationToken |
    octeliumctl --homedir sam login --auth-token - --domain example.com --ca-file ca.pem

# before: octeliumctl token
octeliumctl() { command octeliumctl --homedir sam "$@"; }

# after: delete marks
[[ $(use mail_send) != *approve* ]]
unset -f octeliumctl
octeliumctl history | grep 'sam .*marks cleared'

# after: octeliumctl test
sed 's/setsMarks: .private./setsMarks: [secret]/' marks-test.yaml >wrong.yaml
[[ $(octeliumctl test wrong.yaml 2>&1 || true) == *"doesn't set the mark"* ]]
[[ $(octeliumctl why --as sam --mark untrusted --mark private tools --tool mail_send) == APPROVAL* ]]

# A program that is added later is bound too, and has no person to approve.
octeliumctl create key bot --service tools --expire-in 1d >/dev/null
[[ $(octeliumctl why --key bot --mark untrusted --mark private tools --tool mail_send) == DENIED*"asks for approval"* ]]

# before: create service hr
echo sk-dummy >openai.key
