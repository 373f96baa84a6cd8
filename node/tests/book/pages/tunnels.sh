start_cluster --resolve orders.internal:8080=127.0.0.1:8081
upstream 8081

# before: curl http://localhost:8080/
wait_until is_listening - $!

# after: curl http://localhost:8080/
expect '"path": "/"'
