# For cli/src/examples.sh.
certificate provider.pem provider.key localhost
SSL_CERT_FILE=$PWD/provider.pem start_ai_quickstart
cp octelium-data/ca.pem .
upstream 8000
background is_listening 'python3 /repository/node/tests/book/provider.py 8002 provider.pem provider.key'
ln -s /bin/true /usr/local/bin/claude
allow_sandbox
export EDITOR='sed -i s/3000/3001/'
echo not-a-real-secret-but-long-enough-for-scim | tee token.txt openai.key anthropic.key >passphrase
chmod 600 passphrase
echo 0123456789abcdef0123456789abcdef >/etc/machine-id
echo http://127.0.0.1:8000/hook >slack.url
echo '{"groq/new-model": {"input_cost_per_token": 1e-6, "output_cost_per_token": 4e-6}}' >prices.json
echo '{"mcpServers": {"echo": {"command": "python3", "args": ["/repository/node/tests/mcp/stdio.py"]}}}' >mcp.json
echo 'model_list: [{model_name: fast, litellm_params: {model: openai/gpt-5.4-mini}}]' >config.yaml
printf 'name,key\nacme,62eb165c070a41d5c1b58d9d3d725ca1\n' >keys.csv
cp "$OCTELIUM_HOME/shop.openapi.yaml" openapi.yaml
cp /repository/api/routes/tests/dumps/ingress-nginx.yaml cluster.yaml
cat >ingress.yaml <<END
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: shop, namespace: shop}
spec:
  ingressClassName: nginx
  rules: [{host: shop.example.org, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: shop, port: {number: 80}}}}]}}]
END
mkdir manifests
cat >manifests/refunds.yaml <<END
kind: Service
metadata: {name: refunds}
spec:
  upstream: http://localhost:8000
  allow: {users: [root]}
  require: [{approval: {group: developers}}]
---
kind: PolicyTest
metadata: {name: refunds}
spec: {tests: [{caller: {isAnonymous: true}, deny: [GET refunds/]}]}
END
first() { octeliumctl "$@" -o name | sed -n 1p; }
code() { python3 /repository/node/tests/book/totp.py "$1" <totp.key; }
# The key comes on stderr, before the code is read.
with_app() {
    mkfifo offer
    { grep -m1 '^  ' >totp.key && code 0 && cat >&2; } <offer | command octeliumctl "$@" 2>offer
}

# fails: diff -f

# before: rollback
REVISION=$(octeliumctl history --limit 1 | awk 'NR == 2 {print $1}')

# after: import openapi
octeliumctl apply store.yaml

# after: get teams
grep -Eq '^payments +ann .*lea +ai' "$OUTPUT"
[ "$(octeliumctl get teams -o name)" = payments ]

# after: get models
expect openai/gpt-5.4-mini,anthropic/claude-haiku-4-5
[ "$(octeliumctl get --service ai -o 'jsonpath={.items[*].name}' Model/fast)" = fast ]

# after: describe provider
expect https://api.openai.com

# after: get prices
octeliumctl price get gpt-5.4-mini 2>&1 | diff - "$OUTPUT"

# before: get cache
octeliumctl set service orders spec.config.http.plugins+='{name: all, condition: {matchAny: true}, cache: {ttl: 1h}}'

# before: check bill
octeliumctl() { SSL_CERT_FILE=provider.pem command octeliumctl "$@" --url https://localhost:8002; }

# after: check bill
unset -f octeliumctl
expect 'Nothing was billed or recorded'

# before: check identityprovider
resource IdentityProvider company "{oidc: {issuerURL: 'https://localhost:8002', clientID: gateway, clientSecret: {fromSecret: github-token}},
    trustedEmailDomains: [example.com], scim: {token: {fromSecret: github-token}}}"

# before: get batches
resource Service jobs "{allow: {users: [root]}, config: {llm: {passThrough: [BATCHES],
    providers: [{type: ANTHROPIC, url: 'https://localhost:8002', fromSecret: github-token}]}}}"
call https://jobs.octelium.localhost:8443/v1/messages/batches --fail-with-body -H 'anthropic-version: 2023-06-01' --json '{"requests": [
    {"custom_id": "1", "params": {"model": "anthropic/claude-haiku-4-5", "max_tokens": 9, "messages": [{"role": "user", "content": "Hi"}]}}]}'
ID=$(first get batches)

# before: logs --user
ID=$(call https://orders.octelium.localhost:8443/items -o /dev/null -D - | tr -d '\r' | sed -n 's/^x-octelium-request-id: //Ip')
wait_until octeliumctl why "$ID"

# before: get approvals
call https://refunds.octelium.localhost:8443/ -d one
call https://refunds.octelium.localhost:8443/ -d two
octeliumctl create credential ann-again --user ann -o json | jq -r .authenticationToken.authenticationToken |
    octeliumctl --homedir ann login --auth-token - --domain octelium.localhost --address 127.0.0.1:8443 --ca-file ca.pem
ROOT_HOME=$OCTELIUM_HOME
OCTELIUM_HOME=ann
ID=$(first get approvals)

# after: describe approval
expect Content:

# after: approve "$ID"
expect "Approved $ID"
ID=$(first get approvals)

# after: reject "$ID"
expect "Rejected $ID"
octeliumctl token --name triage >/dev/null

# before: get invitations
octeliumctl --homedir "$ROOT_HOME" create team research --owners-manage-members
octeliumctl --homedir "$ROOT_HOME" set user ann --email ann@example.com
octeliumctl --homedir "$ROOT_HOME" create member ann@example.com --team research --invite

# before: auth create authenticator
octeliumctl() { with_app "$@"; }

# after: auth create authenticator
unset -f octeliumctl
AUTHENTICATOR=$(first --homedir "$ROOT_HOME" get authenticators)

# input: auth authenticator
code 1

# before: reject device
OCTELIUM_HOME=$ROOT_HOME
DEVICE=$(first get devices)

# after: reject device
[ "$(octeliumctl get device "$DEVICE" -o 'jsonpath={.spec.state}')" = REJECTED ]

# before: auth delete
OCTELIUM_HOME=ann

# before: revoke session
OCTELIUM_HOME=$ROOT_HOME
SESSION=$(first get sessions --user ann)

# before: --unlink
curl -sS --fail-with-body --cacert ca.pem https://octelium.localhost:8443/scim/company/v2/Users -H "Authorization: Bearer $(<token.txt)" \
    --json '{"userName": "lea@example.com", "active": false}'

# before: login --domain
stop quickstart
unset OCTELIUM_HOME
printf 'domain: example.com\nedition: 2\ndataDir: a\nlisten: [https://127.0.0.1:443]\nclusterListen: 127.0.0.1:7443\n' >a.yaml
background node_is_ready 'octelium-node start --config a.yaml'
cp a/ca.pem a/root.token .

# before: get nodes
resolve node-b.example.com 127.0.0.2
printf 'domain: example.com\ndataDir: b\nlisten: [https://127.0.0.2:443]\nclusterListen: 127.0.0.2:7443\n' >b.yaml
echo 'clusterAddress: node-b.example.com:7443' >>b.yaml
background node_is_ready "octelium-node start --config b.yaml --join $(octelium-node token create --config a.yaml)"

# before: delete node
stop b.yaml
