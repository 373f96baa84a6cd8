start_quickstart
certificate /etc/letsencrypt/live/example.com/{fullchain,privkey}.pem example.com '*.example.com'
certificate /etc/tls/prod.{pem,key} '*.prod.example.com'
