mkdir -p /var/backups/octelium
start_cluster --archive-directory /var/backups/octelium
service my-api
cp ca.pem backed-up-ca.pem

# before: ### To a bucket
echo example | octeliumctl create secret bucket --file -

# before: octeliumctl get nodes
wait_until eval '[[ $(octeliumctl get nodes) == *"Backups: ok"* ]]'
octeliumctl restore /var/backups/octelium/backups/*.backup --passphrase-file passphrase --dry-run

# before: ## Restore
stop node.yaml
rm -r /var/lib/octelium
start_cluster

# after: --yes
wait_until cmp /var/lib/octelium/ca.pem backed-up-ca.pem
cp backed-up-ca.pem ca.pem
octeliumctl get service my-api
