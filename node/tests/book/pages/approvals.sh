start_cluster
upstream 8000
resolve orders.example.com 127.0.0.1
