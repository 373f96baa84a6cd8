start_cluster
service my-api
cp ca.pem backed-up-ca.pem

# before: ## Restore
stop node.yaml
rm -r /var/lib/octelium
start_cluster

# after: --yes
wait_until cmp /var/lib/octelium/ca.pem backed-up-ca.pem
cp backed-up-ca.pem ca.pem
octeliumctl get service my-api
