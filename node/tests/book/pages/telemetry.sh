start_cluster
octeliumctl create secret vendor-key --value 'a key'

# before: octelium-node start
stop octelium-node
