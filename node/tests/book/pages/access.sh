start_quickstart

# before: A person
# says TEXT COMMAND…: the command prints TEXT, whether or not it fails.
says() {
    local OUTPUT=/book/said
    "${@:2}" >"$OUTPUT" 2>&1 || true
    expect "$1"
}
wiki() { resource Service "$1" "{upstream: 'wiki.test:80', allow: $2}"; }
namesakes() {
    resource Group editors
    resource User eve '{type: HUMAN, email: eve@example.com, groups: [editors]}'
    resource Namespace search '{team: {owners: {groups: [editors]}, upstreams: [wiki.test]}}'
}
namesakes
says 'there is no Group `editros`; did you mean `editors`?' wiki wiki '{groups: [editros]}'
says 'there is no team `serach`; did you mean `search`?' wiki wiki '{teams: [serach]}'
says 'did you mean `alice`?' wiki wiki '{users: [alcie]}'
says 'sharedServices' wiki wiki '{teams: [search]}'
says 'add the User or one of its Groups to `spec.allow`' octeliumctl why --as alice GET wiki/
says "the Service's spec.allow" octeliumctl offboard eve
echo '{kind: PolicyTest, metadata: {name: wiki}, spec: {tests: [
    {caller: {user: eve}, allow: [{request: GET wiki/, rule: spec.allow}], deny: [GET shop/]}]}}' >tests.yaml
octeliumctl test tests.yaml
echo '{kind: Namespace, metadata: {name: search}, spec: {team: {members: {users: [robot]}}}}' >team.yaml
says wiki octeliumctl diff --impact team.yaml

octeliumctl create credential eve --user eve -o json | jq -r .authenticationToken.authenticationToken |
    octeliumctl --homedir eve login --auth-token - --domain octelium.localhost --address 127.0.0.1:8443 --ca-file octelium-data/ca.pem
OCTELIUM_HOME=eve says 'did you mean `editors`?' wiki own.search '{groups: [editros, developer, developers]}'
# An owner can't tell a Group that exists from one that doesn't.
test "$(grep -c 'you can see no Group `developers\?`, so check its spelling$' /book/said)" = 2
says ALLOWED octeliumctl why --as alice GET own.search/
octeliumctl delete service own.search

resource Service wiki "{upstream: 'wiki.test:80', allow: {groups: [developers]},
    routes: [{path: /edit, allow: {groups: [editors], users: [eve, Eve@example.com], teams: [search]}}]}"
resource Namespace search
octeliumctl delete user eve
says 'removed from `spec.routes[0].allow.groups`' octeliumctl delete group editors
namesakes
for user in eve alice; do says DENIED octeliumctl why --as $user GET wiki/edit; done
