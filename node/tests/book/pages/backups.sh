start_cluster
service my-api
cp ca.pem backed-up-ca.pem

# before: ## Restore
stop node.yaml
rm -r /var/lib/octelium
start_cluster

# after: --yes
octeliumctl get service my-api
stop node.yaml
background node_is_ready 'octelium-node start --config node.yaml'
cmp /var/lib/octelium/ca.pem backed-up-ca.pem
cp backed-up-ca.pem ca.pem
