start_cluster
background is_listening 'python3 /repository/node/tests/book/agent.py 9999'
resource Group staff
resource Group leads
resource User ann '{type: HUMAN, groups: [staff]}'

# after: A train to Paris
wait_until is_logged SendMessage
[[ $(octeliumctl check service travel) == *200*ok ]]
# Losing the empty block would open everybody's tasks.
octeliumctl set service travel --a2a-card /card
[[ $(octeliumctl check service travel || true) == *'no agent card at `/card`'* ]]
octeliumctl unset service travel a2a-card
octeliumctl get service travel -o yaml | octeliumctl apply -
octeliumctl get service travel -o json | jq -e '.spec.config.http.a2a == {}'

# after: approval: {group: leads}
ask() { octeliumctl why --as ann travel -d "{\"jsonrpc\": \"2.0\", \"id\": 1, \"method\": \"$1\", \"params\": $2}" || true; }
[[ $(octeliumctl why --as ann travel) == ALLOWED* ]]
[[ $(ask message/send '{"message": {}}') == *APPROVAL* ]]
resource Service travel "{upstream: 'localhost:9999', allow: {groups: [staff]}, require: [{readOnly: true}], config: {http: {a2a: {}}}}"
[[ $(ask tasks/get '{"id": "a"}') == ALLOWED* ]]
[[ $(ask tasks/cancel '{"id": "a"}') == DENIED* ]]
# The portal lists an agent if a rule could allow some method.
resource Service closed "{upstream: 'localhost:9999', allow: {groups: [leads]}, config: {http: {a2a: {}}}}"
resource Service research "{upstream: 'localhost:9999', config: {http: {a2a: {}}}, authorization: {inlinePolicies: [{spec: {rules: [
    {effect: ALLOW, condition: {match: 'ctx.request.a2a.method == \"GetTask\"'}}]}}]}}"
octeliumctl set clusterconfig spec.authenticator.enablePasskeyLogin=true
portal=$(python3 /repository/node/tests/book/accept_invitation.py "$(octeliumctl invite ann | grep /invite#)" /)
[[ $portal == *'<h2>Agents</h2>'*research.example.com*travel.example.com* && $portal != *closed.example.com* ]]
