# The programs are built already.
cargo() { [ "$*" = build ] && mkdir target && ln -s /usr/local/bin target/debug; }
