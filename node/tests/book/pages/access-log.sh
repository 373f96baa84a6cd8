start_cluster
make_traffic

# after: logs --denied
expect /denied
