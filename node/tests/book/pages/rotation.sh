start_cluster
cp ca.pem old-ca.pem

# after: --status
for ca in old-ca.pem ca.pem; do
    openssl s_client -connect 127.0.0.1:443 -servername example.com -CAfile $ca -no-CApath -no-CAstore -verify_return_error -x509_strict </dev/null
done
