start_cluster
certificate chain.pem key.pem gateway.example.com
octeliumctl create secret gateway-certificate --cert chain.pem --cert-key key.pem
