start_cluster
resource Group staff
