# Nothing listens there, so no local model is found.
export OLLAMA_HOST=127.0.0.1:9

# after: octeliumctl get tools
test "$(grep -c refundOrder "$OUTPUT" || true)" = 0
