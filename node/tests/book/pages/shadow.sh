start_cluster
make_traffic

# after: octeliumctl apply -f shop/
resolve orders.example.com 127.0.0.1
token=$(token_of ci)
for path in items second last; do
    curl -fsS --cacert ca.pem -H "Authorization: Bearer $token" "https://orders.example.com/$path"
done
wait_until is_logged /last

# before: logs --shadow
curl -fsS --cacert ca.pem -H "Authorization: Bearer $(token_of alice)" https://my-api.example.com/report
