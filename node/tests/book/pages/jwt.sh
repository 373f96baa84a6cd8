start_cluster
upstream 8000
