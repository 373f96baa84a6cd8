start_cluster

# before: ## Every call is refused
octeliumctl apply - --force <<END
kind: ClusterConfig
metadata: {name: default}
spec: {authorization: {policies: [deny-all]}}
END
