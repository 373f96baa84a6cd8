start_cluster
resource Group ai-users
