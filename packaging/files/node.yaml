# Settings of this node. `octelium-node start --help` lists them all.
# After a change, run:
#   octelium-node restart --config /etc/octelium/node.yaml

# Set the domain before the first start. That start creates a cluster, whose domain can't be changed.
#domain: example.com

# Set this before the first start too. The manual describes edition 2, and an existing cluster keeps its own.
#edition: 2

# The service can write only to these two directories.
dataDir: /var/lib/octelium
accessLog: /var/log/octelium/access.log

# By default the node listens on port 443 of all IPv4 addresses. [::] adds IPv6, and port 80 redirects to HTTPS.
#listen:
#- https://0.0.0.0:443
#- https://[::]:443
#- http://0.0.0.0:80?redirect=true
#- http://[::]:80?redirect=true

# Certificates from Let's Encrypt, whose terms acmeAgree accepts. Without any, callers get one from the cluster's own CA.
#acmeEmail: ops@example.com
#acmeAgree: true

# Or a certificate of your own. The user octelium must be able to read both files.
#tlsCertificate: /etc/octelium/fullchain.pem
#tlsKey: /etc/octelium/privkey.pem
