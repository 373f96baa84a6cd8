# The programs are built already.
cargo() { [ "$*" = "build --no-default-features" ] && mkdir target && ln -s /usr/local/bin target/debug; }
