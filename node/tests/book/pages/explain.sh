# The command needs no cluster.
