# The examples in the help. Each appears under the first command that it calls, with the comment above it.
# The book's test `help` runs them in this order, prepared by node/tests/book/pages/help.sh.
# They become part of a template of clap, which can't have nested braces.

octeliumctl create group ops
octeliumctl create user ann --email ann@example.com
octeliumctl create user lea --email lea@example.com
octeliumctl create member ann lea --group developers
octeliumctl create namespace staging
octeliumctl create secret github-token --file token.txt
octeliumctl update secret github-token --file token.txt
octeliumctl create config store-api --file openapi.yaml
octeliumctl update config store-api --file openapi.yaml
octeliumctl create credential ann-login --user ann --expire-in 1h
octeliumctl create policy no-deletes --deny 'ctx.request.http.method == "DELETE"'
octeliumctl create identityprovider google --google example.com --client-id 1234 --secret-file token.txt
octeliumctl create notifier slack --secret-file slack.url

# An API for a Group
octeliumctl create service orders --upstream http://localhost:8000 --allow-group developers
# A web application
octeliumctl create service wiki --web --upstream http://localhost:3000 --allow-group developers
# Another upstream for a path
octeliumctl create service site --upstream http://localhost:3000 --route /api=http://localhost:8000 --allow-group developers
# Two upstreams with their credential, a rate limit, and a webhook that needs no log-in
octeliumctl create service cart --upstream http://localhost:8000 --upstream http://localhost:8001 --secret-file token.txt --rate-limit 100/minute --open-route /hook --allow-everyone
# For `run --sandbox`: GitHub with your token, and read-only registries
octeliumctl create service code --egress github --secret-file token.txt --allow-everyone
octeliumctl create service packages --egress npm,pip,cargo,go --allow-everyone
octeliumctl create route /admin --service site --allow-group ops
# A canary that gets 5 % of the requests, a standby, and a price for each request
octeliumctl create service geo --upstream http://localhost:8000=95 --upstream http://localhost:8001=5 --standby http://localhost:3000 --price 0.002 --allow-everyone
# A path that is going away
octeliumctl create route /v1 --service geo --deprecated 2027-01-31 --sunset 2027-07-31
# An A2A agent
octeliumctl create service travel --a2a --upstream http://localhost:9999 --allow-group developers
# MCP servers
octeliumctl create service agents --mcp-server files=http://localhost:9000/mcp --allow-group developers
octeliumctl create server github --service agents --url http://localhost:9001/mcp --secret-file token.txt
octeliumctl create provider openai --secret-file openai.key
octeliumctl create provider anthropic --secret-file anthropic.key
# Your own server, with US dollars for a million input and output tokens
octeliumctl create provider local --url http://localhost:8001 --price 0.25/2
octeliumctl create model fast --target openai/gpt-5.4-mini --fallback anthropic/claude-haiku-4-5
octeliumctl create requirement ask-first --service orders --path /refunds --method POST --approver ops
octeliumctl create guard no-keys --service ai --model fast --block secrets --redact credit-card
octeliumctl create ratelimit slow-down --service ai --model fast --rate 10/minute
# For a program that may call one model
octeliumctl create key ci --model fast --budget 20/day --expire-in 90d
# For a program that may call one Service
octeliumctl create key billing --service orders --expire-in 90d
# With a person's access
octeliumctl create key laptop --user ann --expire-in 90d
# Replace a key, and accept the old one for another day
octeliumctl rotate key ci --overlap 24h
octeliumctl create budget developers --group developers --total 2000/month --per-user 100/month
octeliumctl create exception ann --budget developers --amount 500 --until 14d
octeliumctl create budget free --service orders --per-user 10000requests/month
octeliumctl create team payments --owner ann --share ai --budget 500/month
octeliumctl create member lea --team payments --role viewer

octeliumctl set service orders --upstream http://localhost:8000/v2
# Add to a list
octeliumctl set service orders allow-group+=ops
octeliumctl set service packages egress+=docs.example.org
# Any other field, by its path
octeliumctl set service orders metadata.labels.team=shop
octeliumctl set route /admin --service site --rate-limit 10/minute
octeliumctl set server github --service agents --tool 'get_*'
octeliumctl set requirement ask-first --service orders --method POST,DELETE
octeliumctl set guard no-keys --service ai --responses
octeliumctl set ratelimit slow-down --service ai --rate 20/minute
octeliumctl set provider openai --secret-file openai.key
octeliumctl set model fast fallback+=local/llama
octeliumctl set budget developers total=3000/month
octeliumctl set user lea group+=ops
octeliumctl set group ops --description Operations
octeliumctl set exception ann --budget developers --amount 800 --until never
octeliumctl set team payments --budget 800/month upstream+=api.stripe.com
octeliumctl set team payments --owners-manage-members --per-member 50/month
octeliumctl set member lea --team payments --role viewer
octeliumctl set member ann --team payments --amount 100
octeliumctl set identityprovider google --client-id 5678 --secret-file token.txt
octeliumctl set policy no-deletes deny+='ctx.request.http.method == "PATCH"'
octeliumctl set namespace staging --description 'Before production'
octeliumctl set credential ann-login --expire-in 2h
octeliumctl set notifier slack --event budget-spent
octeliumctl set secret github-token --file token.txt
octeliumctl set config store-api --file openapi.yaml
octeliumctl set key ci --budget 50/day --expire-in 180d
# Let a key call another model
octeliumctl set key ci models+=openai/gpt-5.4-mini
# Let people make their own keys
octeliumctl set clusterconfig --personal-keys 90d
octeliumctl set clusterconfig spec.authenticator.enablePasskeyLogin=true
octeliumctl unset route /admin --service site rate-limit
octeliumctl delete route /admin --service site
octeliumctl delete server github --service agents
octeliumctl delete requirement ask-first --service orders
octeliumctl delete guard no-keys --service ai
octeliumctl delete ratelimit slow-down --service ai
octeliumctl unset service site spec.routes
octeliumctl edit service wiki
octeliumctl explain service.spec.allow
octeliumctl diff -f manifests/
octeliumctl test manifests/
octeliumctl apply -f manifests/
octeliumctl export -o exported/
octeliumctl history --since yesterday
octeliumctl history service orders
# With a revision from `history`
octeliumctl rollback "$REVISION" --dry-run
octeliumctl import litellm config.yaml > ai.yaml
octeliumctl import mcp mcp.json --name tools > tools.yaml
octeliumctl import openapi openapi.yaml --name store --upstream http://localhost:8000 --allow-group developers --shadow > store.yaml
octeliumctl import keys keys.csv --service orders --expire-in 1y
octeliumctl import ingress-nginx cluster.yaml > values.yaml
octeliumctl propose exceptions store --since 7d > store.yaml

octeliumctl get services
octeliumctl get service orders -o yaml
octeliumctl get keys
# What is spent, held and left, also by User
octeliumctl get budget developers
# The Services that you may use
octeliumctl get services --mine
# What you have left
octeliumctl get budgets --mine
octeliumctl describe service orders
octeliumctl describe user/ann budget/developers
octeliumctl get teams
octeliumctl describe team payments
octeliumctl get members --group developers
octeliumctl describe members --team payments
octeliumctl get models
octeliumctl get models --mine
octeliumctl describe model fast
octeliumctl get providers
octeliumctl describe provider openai
octeliumctl check models ai --model demo
octeliumctl get usage --since 7d --by user,model
octeliumctl get usage --by month,team -o csv
octeliumctl get usage --mine --by model,key
octeliumctl get usage --by user,operation --service orders
octeliumctl describe usage --since today --by model
octeliumctl get prices gpt-5.4-mini
octeliumctl describe prices demo --service ai
octeliumctl update prices prices.json
octeliumctl update prices --undo
octeliumctl reset prices
octeliumctl get upstreams ai
octeliumctl describe upstreams ai
octeliumctl get ratelimits ai
octeliumctl describe ratelimits --budget developers
octeliumctl reset budget developers --user ann
octeliumctl reset ratelimits orders --key user:ann
octeliumctl release budget developers
octeliumctl release ratelimits --all
octeliumctl get tools tools --as ai-agent
octeliumctl describe tools tools --as ai-agent
octeliumctl mcp pin tools --as ai-agent > pins.yaml
octeliumctl mcp serve --config mcp.json &
# An agent with $5, two hours, and only some tools
octeliumctl run --name fix-4711 --budget 5 --for 2h --service ai --service tools --tool 'github_get_*' -- claude
# One that holds no secret, and reaches only these Services
octeliumctl run --sandbox --budget 5 --service ai --service code --service packages -- claude
# Before you run git in a project whose `run --sandbox` was killed
octeliumctl finish sandbox
# A new task's token
TOKEN=$(octeliumctl token --name review --budget 1 --for 30m --service ai)
octeliumctl get tasks
octeliumctl describe task fix-4711
octeliumctl delete task review
octeliumctl get connections --user ann
octeliumctl describe connections tools
octeliumctl delete connections --user ann
octeliumctl get cache
octeliumctl describe cache orders
octeliumctl delete cache orders --path '/items/*'
octeliumctl get certificates
octeliumctl describe certificates
octeliumctl get events
octeliumctl describe events --type key-expiring
octeliumctl check bill anthropic --admin-key-file anthropic.key
octeliumctl check edition
octeliumctl check records
octeliumctl check notifier slack
octeliumctl check service orders --path /items
octeliumctl check identityprovider company
octeliumctl check ingress ingress.yaml
octeliumctl delete model fast
octeliumctl delete provider local
octeliumctl get batches
octeliumctl describe batches --user ann
# With an ID from `get batches`
octeliumctl release batch "$ID"

octeliumctl logs --user ann --since 1h
octeliumctl logs --key ci
octeliumctl top --since today
octeliumctl traffic orders --since 7d
# A request, by the ID in its response or in `logs`
octeliumctl why "$ID"
# Requests that nobody has made
octeliumctl why --as ann DELETE orders/items/7
octeliumctl why --key billing POST orders/items -H 'X-Team: a' -d '{"count": 2}'
octeliumctl why --as ann ai --model demo
octeliumctl auth can-i create service api.payments --as ann
octeliumctl auth who-can call orders
octeliumctl auth who-can administer
octeliumctl auth review --user ann
octeliumctl auth review -o csv > review.csv

octeliumctl get approvals
octeliumctl describe approval "$ID"
# With an ID from `get approvals`
octeliumctl approve "$ID" --yes
octeliumctl reject "$ID" --reason 'The order was refunded already'
octeliumctl delete marks --task triage
octeliumctl get invitations
octeliumctl describe invitations
octeliumctl join research --yes
octeliumctl leave research
octeliumctl auth device register
octeliumctl auth create authenticator --type totp
octeliumctl auth get authenticators
# With a name from `auth get authenticators`
octeliumctl auth authenticator "$AUTHENTICATOR"
# With a name from `get devices`
octeliumctl reject device "$DEVICE"
# With a name from `get devices`
octeliumctl approve device "$DEVICE"
# With a name from `get authenticators`
octeliumctl reject authenticator "$AUTHENTICATOR"
# With a name from `get authenticators`
octeliumctl approve authenticator "$AUTHENTICATOR"
octeliumctl auth delete authenticator "$AUTHENTICATOR"
# With a name from `get sessions --user ann`
octeliumctl revoke session "$SESSION" --wait
octeliumctl invite lea --expire-in 7d
octeliumctl update user lea --unlink company
octeliumctl lock user lea
# See what she had, and which tokens she made for others
octeliumctl offboard lea
# Replace those tokens, and print the new ones
octeliumctl offboard lea --rotate
octeliumctl delete content --user lea
octeliumctl unlock user lea
octeliumctl delete exception ann --budget developers
octeliumctl delete member lea --group developers
octeliumctl delete team payments
octeliumctl delete key laptop
octeliumctl delete service site wiki
octeliumctl delete -f manifests/

# As the first administrator. People omit --auth-token, and log in with a browser
octeliumctl login --domain example.com --ca-file ca.pem --auth-token - < root.token
octeliumctl whoami
TOKEN=$(octeliumctl token)
octeliumctl console
octeliumctl backup cluster.backup --passphrase-file passphrase
octeliumctl restore cluster.backup --passphrase-file passphrase --dry-run
octeliumctl diagnose
octeliumctl rotate cluster sealing gossip
octeliumctl rotate cluster --status
octeliumctl get nodes
octeliumctl describe node node-b.example.com
octeliumctl drain node node-b.example.com
octeliumctl undrain node node-b.example.com
octeliumctl delete node node-b.example.com
octeliumctl finish upgrade
octeliumctl logout
octeliumctl config set-cluster staging --domain staging.example.com
octeliumctl config use-cluster staging
octeliumctl config get-clusters
octeliumctl config current
octeliumctl config view
octeliumctl config delete-cluster staging
source <(octeliumctl completion bash)
octeliumctl version
