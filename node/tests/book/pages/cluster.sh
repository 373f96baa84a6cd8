# One machine plays all: node-a is 127.0.0.1, and node-b is 127.0.0.2.
resolve node-b.example.com 127.0.0.2
cat >b.yaml <<END
domain: example.com
dataDir: /var/lib/octelium-b
listen: [https://127.0.0.2:443]
clusterListen: 127.0.0.2:7443
clusterAddress: node-b.example.com:7443
END

# after: octeliumctl get nodes
wait_until eval '[ "$(octeliumctl get nodes | grep -c " voter ")" = 2 ]'

# before: # a.yaml
stop quickstart
unset OCTELIUM_HOME

# before: start --config a.yaml
export OCTELIUM_NODE_LISTEN=https://127.0.0.1:443 OCTELIUM_NODE_CLUSTER_LISTEN=127.0.0.1:7443

# after: start --config a.yaml
unset OCTELIUM_NODE_LISTEN OCTELIUM_NODE_CLUSTER_LISTEN
