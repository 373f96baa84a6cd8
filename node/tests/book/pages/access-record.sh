start_cluster
make_traffic

# after: uniq -c
expect '1 my-api.default DENIED'
