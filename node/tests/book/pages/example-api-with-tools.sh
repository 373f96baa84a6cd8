enter_example api-with-tools
# after: octelium-node test
is_caught access.yaml '/approval: {/d'
is_caught access.yaml 's/== "getOrder"/!= "refundOrder"/'
is_caught access.yaml 's/"finance" in ctx.user.spec.groups/ctx.user.spec.type == "HUMAN"/'
is_caught access.yaml 's/"agents" in ctx.user.spec.groups && \(ctx.service\)/\1/'
is_caught access.yaml 's/"agents" in ctx.user.spec.groups && \(.*"refundOrder"\)/\1/'
# after: octeliumctl mcp tools
test "$(grep -c deleteOrder "$OUTPUT" || true)" = 0
