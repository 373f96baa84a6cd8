start_ai_quickstart
ADMINISTRATOR=$OCTELIUM_HOME
octeliumctl set clusterconfig --personal-keys 90d
octeliumctl create user pat --group ai-users
KEY=$(octeliumctl create key of-pat --user pat --service ai --expire-in 1d)
TOKEN=$(octeliumctl create credential pat-login --user pat -o json | jq -r .authenticationToken.authenticationToken)
export OCTELIUM_HOME=$PWD/pat
octeliumctl login --domain octelium.localhost --address 127.0.0.1:8443 --ca-file octelium-data/ca.pem --auth-token - <<<"$TOKEN"
curl -sS "$OPENAI_BASE_URL/chat/completions" -H "Authorization: Bearer $KEY" \
    --json '{"model": "demo", "messages": [{"role": "user", "content": "Hello"}]}'
# The key's scope refuses this one.
curl -sS --cacert octelium-data/ca.pem -H "Authorization: Bearer $KEY" https://demo.octelium.localhost:8443/hello

# before: Turn these views off
export OCTELIUM_HOME=$ADMINISTRATOR
