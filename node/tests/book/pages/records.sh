start_cluster
make_traffic

# after: traffic --since 14d
expect 'in steps of 24h'

# before: ## Archive and query records
octeliumctl create secret backup --value 'correct horse battery staple'
octeliumctl set clusterconfig spec.archive='{url: "https://acme.s3.eu-west-1.amazonaws.com/gateway",
  auth: {workloadIdentity: {aws: {region: eu-west-1, service: s3}}}, backups: {every: 6h, passphrase: {fromSecret: backup}}}'

# after: records=true
octeliumctl get nodes >status
grep '^Records: ' status
