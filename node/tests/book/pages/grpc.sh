start_cluster
background is_listening 'python3 /repository/node/tests/book/grpc_upstream.py 50051 shop.v1.Orders'
resource User alice '{type: HUMAN}'
TOKEN=$(token_of alice)
export SSL_CERT_FILE=$PWD/ca.pem
