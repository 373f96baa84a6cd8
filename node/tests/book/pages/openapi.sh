start_quickstart
upstream 8000

# after: octeliumctl apply service.yaml
refund >"$OUTPUT"
expect '"path": "/orders/7/refund"'
