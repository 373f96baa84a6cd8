enter_example api-with-tools
# after: octelium-node test
is_caught access.yaml 's/approval: {.*/mark: refunded/'
is_caught access.yaml 's/!= "refundOrder"/== "getOrder"/'
is_caught access.yaml 's/groups: \[agents/&, finance/'
is_caught services.yaml 's/groups: \[agents/&, finance/'
is_caught services.yaml '/groups: \[finance/d; s/policies: \[orders/&, allow-all/'
# after: octeliumctl get tools
test "$(grep -c deleteOrder "$OUTPUT" || true)" = 0
