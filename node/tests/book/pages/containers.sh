# No engine is behind the socket. The node accepts containers all the same.
start_cluster --container-socket /var/run/docker.sock

# before: octelium-node start
stop octelium-node
