start_ai_quickstart
export OCTELIUM_BACKUP_PASSPHRASE='a passphrase of some length'
upstream 8000
background is_listening 'python3 /repository/node/tests/book/model.py 8001'
resolve orders.example.com 127.0.0.1
resolve ai.example.com 127.0.0.1
sed 's|^    llm:$|&\n      providers: [{type: OPENAI, url: "http://127.0.0.1:8001", fromSecret: own}]|' "$OCTELIUM_HOME/ai.yaml" >mine.yaml
cat >>mine.yaml <<'END'
---
{kind: Secret, metadata: {name: own}, spec: {}, data: {value: moved-secret}}
---
{kind: User, metadata: {name: bob}, spec: {type: HUMAN, groups: [ai-users]}}
---
{kind: Namespace, metadata: {name: search}, spec: {team: {owners: {users: [bob, admin]}}}}
---
{kind: Budget, metadata: {name: of-agent}, spec: {for: {user: ai-agent}, every: DAY, total: 1}}
---
{kind: ClusterConfig, metadata: {name: default}, spec: {session: {human: {maxPerUser: 77}}}}
---
{kind: Service, metadata: {name: open}, spec: {upstream: "http://orders.internal:8000", isAnonymous: true}}
---
kind: Service
metadata: {name: orders}
spec:
  upstream: http://localhost:8000
  allow: {users: [bob, build-bot]}
  config: {http: {auth: {bearer: {fromSecret: own}}}}
END
octeliumctl apply mine.yaml
OLD=$(octeliumctl create key bob-laptop --user bob --expire-in 90d --budget 2/day)

# before: octeliumctl restore
stop quickstart
start_cluster
resource ClusterConfig default '{session: {workload: {maxPerUser: 88}}}'
resources() { octeliumctl export | awk '/^kind:/ { kind = $2 } /^  name:/ { print kind "/" $2 }' | sort; }
resources >own.txt

# after: octeliumctl restore
expect 'Service `open.default` is disabled'
expect 'Service `orders.default` is disabled'
expect 'octeliumctl invite bob'
expect 'octeliumctl create key bob-laptop --rotate'
python3 /repository/node/tests/book/accept_invitation.py "$(grep /invite# "$OUTPUT")" >console.html
grep -q /console/cluster console.html
cmp ca.pem /var/lib/octelium/ca.pem
# A resource too many is a demo that restore/quickstart/demos.rs doesn't know.
moved=(Budget/{bob-laptop,daily-budget} Credential/bob-laptop Group/{ai-users,developers} Namespace/search Policy/ai-users Secret/own
    Service/{ai,open,orders}.default User/{ann,bob})
diff <(resources | comm -13 own.txt -) <(printf '%s\n' "${moved[@]}" | sort)
octeliumctl export >moved.yaml
test "$(grep -cE 'demo|welcome|build-bot|ai-agent|\badmin\b|name: tools' moved.yaml || true)" = 0
test "$(grep -cE 'maxPerUser: (77|88)|explicitAdministrators: true|name: search|isDisabled: true' moved.yaml)" = 6
ask() {
    curl -sS --cacert ca.pem -H "Authorization: Bearer $1" https://ai.example.com/v1/chat/completions \
        --json '{"model": "openai/gpt-5-mini", "max_tokens": 9, "messages": [{"role": "user", "content": "Hi"}]}'
}
test "$(ask "$OLD" | grep -ci unauthenticated)" = 1

# after: octeliumctl set service
wait_until eval '[[ $(ask "$KEY") == *"port 8001"* ]]'
wait_until eval '[[ $(curl -sS --cacert ca.pem -H "Authorization: Bearer $KEY" https://orders.example.com/) == *moved-secret* ]]'
