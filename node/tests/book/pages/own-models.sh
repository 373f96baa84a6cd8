start_ai_quickstart
for port in 8081 8082; do background is_listening "python3 /repository/node/tests/book/model.py $port"; done
shows() { [[ $(octeliumctl get upstreams ai) == *$1* ]]; }

# after: ask "Good morning"
for prompt in one two three four; do
    [ "$(for _ in 1 2 3 4; do ask $prompt; done | grep -o 'port [0-9]*' | sort -u | wc -l)" = 1 ]
done

# before: Watch the pool
stop "model.py 8082"
wait_until shows unhealthy

# before: ask "Anybody there?"
stop "model.py 8081"
