start_cluster
make_traffic

# before: logs --shadow
curl -fsS --cacert ca.pem -H "Authorization: Bearer $(token_of alice)" https://my-api.example.com/report
