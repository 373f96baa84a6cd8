# The programs are built already.
cargo() { [ "$*" = programs ] && mkdir target && ln -s /usr/local/bin target/debug; }
# Nothing listens there, so no local model is found.
export OLLAMA_HOST=127.0.0.1:9
