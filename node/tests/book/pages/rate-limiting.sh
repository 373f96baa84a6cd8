start_cluster
resource User alice '{type: HUMAN}'
