# The command needs no cluster.

# fails: octeliumctl check ingress shop.yaml
