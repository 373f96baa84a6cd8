# Nothing listens there, so no local model is found.
export OLLAMA_HOST=127.0.0.1:9
