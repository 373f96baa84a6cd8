enter_example api-with-tools
# after: octelium-node test
is_caught access.yaml '/approval: {/d'
is_caught access.yaml 's/== "getOrder"/!= "refundOrder"/'
is_caught services.yaml 's/groups: \[finance/&, agents/'
is_caught services.yaml 's/groups: \[agents/&, finance/'
is_caught access.yaml 's/"agents" in ctx.user.spec.groups && \(.*"refundOrder"\)/\1/'
# after: octeliumctl get tools
test "$(grep -c deleteOrder "$OUTPUT" || true)" = 0
