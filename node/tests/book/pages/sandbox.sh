start_cluster
allow_sandbox
octeliumctl create group developers
octeliumctl create user pat --group developers
octeliumctl create credential pat-login --user pat -o json | jq -r .authenticationToken.authenticationToken |
    octeliumctl --homedir ~/pat login --auth-token - --domain example.com --ca-file ca.pem

printf dummy >~/github-token.txt
git config --global user.name Pat
git config --global user.email pat@example.com
git init -q --bare -b main server/acme/app.git
background is_listening 'GIT_TOKEN=dummy python3 /repository/examples/sandboxed-agent/git_server.py'
upstream 8000

# after: create service packages
octeliumctl set service github --upstream http://127.0.0.1:3000
octeliumctl set service packages --upstream http://127.0.0.1:8000
mkdir ~/project
cd ~/project
octeliumctl() { command octeliumctl --homedir ~/pat "$@"; }

# after: git clone
# The advice works as it is printed.
command $(grep -o 'octeliumctl create service [^`]*' "$OUTPUT") --upstream http://127.0.0.1:8000
octeliumctl run --sandbox --service docs-example-org -- curl -fsS https://docs.example.org/

# fails: git push
