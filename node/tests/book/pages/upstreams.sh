start_cluster
certificate chain.pem key.pem gateway.example.com
