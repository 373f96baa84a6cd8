write_settings

# after: /metrics
expect '# TYPE octelium_'

# after: /readyz
expect ok
