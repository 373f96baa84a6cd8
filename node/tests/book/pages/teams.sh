start_ai_quickstart
upstream 8000
ADMINISTRATOR=$OCTELIUM_HOME

# before: Publish an API as an owner
resolve orders.payments.octelium.localhost 127.0.0.1
TOKEN=$(octeliumctl create credential lea --user lea -o json | jq -r .authenticationToken.authenticationToken)
export OCTELIUM_HOME=$PWD/lea
octeliumctl login --domain octelium.localhost --address 127.0.0.1:8443 --ca-file octelium-data/ca.pem --auth-token - <<<"$TOKEN"

# before: get invitations
OCTELIUM_HOME=$ADMINISTRATOR octeliumctl create user mia --email mia@example.com
TOKEN=$(OCTELIUM_HOME=$ADMINISTRATOR octeliumctl create credential mia --user mia -o json | jq -r .authenticationToken.authenticationToken)
export OCTELIUM_HOME=$PWD/mia
octeliumctl login --domain octelium.localhost --address 127.0.0.1:8443 --ca-file octelium-data/ca.pem --auth-token - <<<"$TOKEN"

# before: set member mia
export OCTELIUM_HOME=$PWD/lea

# before: Share a Service
export OCTELIUM_HOME=$ADMINISTRATOR
