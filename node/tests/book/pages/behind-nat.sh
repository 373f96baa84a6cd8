start_cluster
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
