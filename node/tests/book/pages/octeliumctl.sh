# The page logs in by itself.
write_settings
background node_is_ready 'octelium-node start --config node.yaml'
cp /var/lib/octelium/ca.pem .
export EDITOR='sed -i s/shop/sales/'

# after: octeliumctl edit
[ "$(octeliumctl get service orders -o jsonpath='{.metadata.labels.team}')" = sales ]
