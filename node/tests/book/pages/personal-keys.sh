start_ai_quickstart

# before: Make a key
octeliumctl create user pat --group ai-users
TOKEN=$(octeliumctl create credential pat-login --user pat -o json | jq -r .authenticationToken.authenticationToken)
export OCTELIUM_HOME=$PWD/pat
octeliumctl login --domain octelium.localhost --address 127.0.0.1:8443 --ca-file octelium-data/ca.pem --auth-token - <<<"$TOKEN"

# after: create key laptop
expect 'from openai import OpenAI'
GW_KEY=$(octeliumctl create key 'My other laptop' --service ai 2>lines)
export GW_KEY
sed -n '/^curl/,/^$/p' lines | SSL_CERT_FILE=octelium-data/ca.pem bash | jq -e '.choices[0].message.content'
octeliumctl get usage --by key --key 'My other laptop' | grep '^My other laptop '

# after: describe key laptop
expect 'Claude Code'
