start_cluster
make_traffic

# before: jq --arg id
ID=$(jq -r 'select(.error) | .metadata.id' recent.log | tail -1)

# after: jq --arg id
expect DENIED

# after: uniq -c
expect '1 my-api.default DENIED'
