enter_example sandboxed-agent
rm -rf project server
allow_sandbox

# before: phone approve
[ -z "$(git -C server/acme/app.git for-each-ref)" ]

# after: phone approve
has_ended() { [[ $(phone get tasks --ended) == *greet* ]]; }
wait_until has_ended
