start_cluster --resolve orders.internal:8080=127.0.0.1:8081
upstream 8081

# before: curl http://localhost:8080/
wait_until is_listening - $!

# after: curl http://localhost:8080/
expect '"path": "/"'

# before: ## Serve an API from behind NAT
# The host has a home directory of its own.
octelium() { HOME=/home/host command octelium "$@"; }

# after: create credential
host_token=$(grep -o 'AQ[A-Za-z0-9_-]\{40,\}' "$OUTPUT")

# input: login --auth-token -
echo "$host_token"

# after: curl
expect hello

# after: octelium disconnect
wait_until eval '[[ $(call https://my-api.example.com/) == UPSTREAM_DISCONNECTED* ]]'
