# member NAME ADDRESS DATA_DIR: prints the settings of a node. One machine plays all three.
member() {
    resolve "$1" "$2"
    printf '%s\n' 'domain: example.com' 'edition: 2' "dataDir: $3" "listen: [https://$2:443]" "clusterListen: $2:7443" \
        "clusterAddress: $1:7443" 'viewAgeMax: 3s'
}

three_vote() {
    octelium-node status --config node.yaml -o json | jq -e '[.members[].role] | sort == ["LEADER", "VOTER", "VOTER"]'
}

member node-a 127.0.0.1 /var/lib/octelium >node.yaml
member node-b 127.0.0.2 /var/lib/octelium-b >b.yaml
member node-c 127.0.0.3 /var/lib/octelium-c >c.yaml
background node_is_ready 'octelium-node start --config node.yaml'
log_in

# before: ## Every call is refused
octeliumctl apply - --force --yes <<END
kind: ClusterConfig
metadata: {name: default}
spec: {authorization: {policies: [deny-all]}}
END

# after: --compromised
octeliumctl get user root

# before: ## A lost quorum
for settings in b.yaml c.yaml; do
    background node_is_ready "octelium-node start --config $settings --join $(octelium-node token create --config node.yaml)"
done
wait_until three_vote
stop b.yaml KILL
stop c.yaml KILL

# before: octelium-node recover
stop node.yaml

# before: ## The sealing key is missing
stop node.yaml KILL
mkdir backup
mv /var/lib/octelium/sealing.key backup

# fails: octelium-node start
