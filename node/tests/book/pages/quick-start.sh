# The programs are built already.
cargo() { [ "$*" = programs ] && mkdir target && ln -s /usr/local/bin target/debug; }
