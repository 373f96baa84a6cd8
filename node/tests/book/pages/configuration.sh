# The page starts its own node.
mkdir /var/log/octelium
