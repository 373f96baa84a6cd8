start_ai_quickstart
resolve octelium.localhost 127.0.0.1
python3 /repository/node/tests/book/submit_form.py octelium-data/ca.pem "$(octeliumctl console)" /console/provider \
    type=openai-compatible url=http://127.0.0.1:9 service=ai.default access=service input=1 output=1

mkdir /dev/pts
mount -t devpts -o newinstance,ptmxmode=600 devpts /dev/pts
ln -s pts/ptmx /dev/ptmx
ln -s controlling-tty /dev/tty

shows() { OUTPUT=/tmp/shown && octeliumctl "$@" >"$OUTPUT" 2>&1; }
lacks() { if grep -F -- "$1" "$OUTPUT"; then false; fi; }
at_terminal() { OUTPUT=/tmp/shown && python3 /repository/node/tests/book/at_terminal.py "$@" >"$OUTPUT"; }

# after: personalKeyDuration
# Passkey log-in stays on, and a manifest with only that duration asks before it ends it.
echo '{kind: ClusterConfig, spec: {authentication: {personalKeyDuration: 30d}}}' >keys.yaml
at_terminal 'octeliumctl apply - <keys.yaml' 'echo n'
expect 'would remove spec.authenticator.enablePasskeyLogin, written by root with the quickstart ('
expect 'exit status 1'
shows apply keys.yaml
expect 'removed spec.authenticator.enablePasskeyLogin'
expect '1 updated'
echo '{kind: ClusterConfig, spec: {}}' >keys.yaml
at_terminal 'cd octelium-data && octeliumctl apply ../keys.yaml' 'echo n'
expect '1 updated'
lacks warning

# after: octeliumctl unset
seq 4 | xargs -P 4 -I N octeliumctl set group/ai-users metadata.tags+=tag-N
shows unset group ai-users metadata.tags --dry-run
shows get group ai-users -o json
jq -e '.metadata.tags | length == 4' "$OUTPUT"

# after: --dry-run
# The console's provider has outlasted the new budget, and goes only with a confirmation of the very state that was shown.
expect 'spec.config.llm.providers[custom], written by root with the console ('
at_terminal 'octeliumctl apply "$OCTELIUM_HOME/ai.yaml"' 'octeliumctl set service ai metadata.description=late >&2; echo y'
expect 'was changed meanwhile'
expect 'nothing was changed'
at_terminal 'octeliumctl apply "$OCTELIUM_HOME/ai.yaml"' 'echo y'
expect 'metadata.description'
expect 'providers[custom]'
expect 'exit status 0'
shows set service ai metadata.description=again
at_terminal 'octeliumctl apply --yes "$OCTELIUM_HOME/ai.yaml"' 'echo n'
expect 'removed metadata.description, written by'
expect 'exit status 0'

# before: ## History
stop quickstart
unset OCTELIUM_HOME
rm /dev/tty
start_cluster
service orders
resource Service orders "{mode: HTTP, isPublic: true, config: {upstream: {url: 'http://localhost:9000'}}}"

# IDs are random, so those of the page stand for the real ones.
read -r updated created <<<"$(octeliumctl history | awk 'NR > 1 { printf "%s ", $1 }')"
octeliumctl() {
    command octeliumctl "${@/3f9a1c2e/$updated}" | sed "s/$updated/3f9a1c2e/; s/$created/9b0c77d1/"
}
