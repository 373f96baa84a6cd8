# `octeliumctl create`, `set` and `delete` against the AI quickstart: what their results let through, and their errors.

# says CODE TEXT ARGUMENT…: octeliumctl exits with CODE and prints TEXT.
says() {
    local code=0
    octeliumctl "${@:3}" >said 2>&1 </dev/null || code=$?
    [[ $code == "$1" && $(tr -s ' ' <said) == *"$2"* ]] || { echo "exit code $code: $(<said)" && false; }
}
# answers STATUS KEY HOST/PATH [ARGUMENT…]: the body goes to `body`. HOST ends with a dot, or is empty for the domain.
answers() {
    local status
    status=$(curl -sS -o body -w '%{http_code}' --cacert octelium-data/ca.pem --connect-to ::127.0.0.1: \
        -H "Authorization: Bearer $2" "https://${3%%/*}octelium.localhost:8443/${3#*/}" "${@:4}")
    [[ $status == "$1" ]] || { echo "status $status: $(<body)" && false; }
}
# chat STATUS KEY MODEL
chat() { answers "$1" "$2" ai./v1/chat/completions --json '{"model": "'"$3"'", "messages": [{"role": "user", "content": "Hi"}]}'; }
key() { octeliumctl create key --expire-in 1d "$@"; }
upstream 8000

## Services, and members of a Group
says 0 '(dry run)' create group eng --dry-run
octeliumctl create group eng
octeliumctl create user ann --email ann@example.com
ANN=$(key laptop --user ann)
says 0 'upstream: http://127.0.0.1:8000' create service orders --upstream http://127.0.0.1:8000 --dry-run -o yaml
says 1 'did you mean `eng`' create service orders --upstream http://127.0.0.1:8000 --allow-group enq
says 0 'URL: https://orders.octelium.localhost:8443' create service orders --upstream http://127.0.0.1:8000 \
    --route /old=http://127.0.0.1:8000/new --allow-group eng
says 6 'error: Service `orders.default` exists already' create service orders --upstream http://127.0.0.1:9
says 0 'mode: WEB' create service wiki --web --route /a=http://127.0.0.1:8000 --allow-user ann -o yaml
says 0 ':8443/mcp' create service one --mcp --upstream http://127.0.0.1:8000/mcp --allow-group eng
says 0 ':8443/mcp' create service many --mcp-server files=http://127.0.0.1:8000/mcp
answers 403 "$ANN" orders./
says 3 'did you mean `ann`' create member anne --group eng
says 0 'ann added to Group eng' create member ann@example.com --group eng
answers 200 "$ANN" orders./old/a
grep -q /new/a body
says 0 'ann direct active' get members eng
says 0 'Members: ann' describe group eng

## Providers and models
says 3 'create provider down' create model fast --target down/demo
says 2 'did you mean `openai`' create provider opneai
says 2 '--secret-file' create provider openai
octeliumctl create provider down --url http://127.0.0.1:9 --price 1/2
octeliumctl create provider up --url http://demo-model.internal
says 6 'already has' create provider up --url http://127.0.0.1:9
octeliumctl create model fast --target down/demo --fallback up/demo --price 0.25/2
octeliumctl create model private --target up/private --price 1/1 --allow-group eng
echo dummy | octeliumctl create provider openai --url http://127.0.0.1:9 --secret-file - --service second
says 2 'choose one with --service' create model other --target up/demo
says 0 'second.octelium.localhost' create key gpt --model gpt-5-mini --budget 1/day --expire-in 1d
says 1 'delete service second' delete provider openai --service second
says 0 'targetsOnly: true' create model mini --target openai/gpt-5-mini --secret openai=openai-second-key --service third --dry-run -o yaml
octeliumctl delete service second

## A key for one model
says 3 'did you mean `fast`' create key ci --model fsat --expire-in 1d
says 1 'pass `--group eng`' create key ci --model private --expire-in 1d
octeliumctl set provider up --estimate-prices=false
says 1 'no price for up/unknown' create key ci --model up/unknown --budget 1/day --expire-in 1d
says 1 'no Policy' create key ci --model fast --policy none --budget 1/day --expire-in 1d
says 6 '--user ann' create key ann --model fast --expire-in 1d
CI=$(octeliumctl create key ci --model fast --budget 20/day --expire-in 90d)
chat 200 "$CI" fast
chat 403 "$CI" up/demo
answers 200 "$CI" ai./v1/models
jq -e '[.data[].id] == ["fast"]' body
says 0 'key/ci' get budget ci
# Ann may call `orders` and `private`, but not `fast`.
NARROW=$(key narrow --user ann --model fast --model 'up/x" || true || "')
chat 403 "$NARROW" fast
chat 403 "$NARROW" private
octeliumctl set key narrow models+=private
chat 200 "$NARROW" private
answers 403 "$NARROW" orders./
chat 403 "$ANN" fast
chat 200 "$ANN" private
says 0 'with this key would fail' create key more --user ci --model private --expire-in 1d
# The User goes with its last key, unless something names it.
octeliumctl delete key ci narrow
says 3 '' get budget ci
says 0 '' get user ci ann
octeliumctl delete key more
says 3 '' get user ci
answers 200 "$(key shop --service orders)" orders./
octeliumctl create budget of-shop --user shop --total 1/day
octeliumctl delete key shop
says 0 '' get user shop

## A team, and its owner's key
octeliumctl create team pay --member-group eng --share ai --budget 5/month
octeliumctl create member ann --team pay --role owner
TOKEN=$(octeliumctl create credential --user ann -o json | jq -r .authenticationToken.authenticationToken)
octeliumctl --homedir ann login --domain octelium.localhost --address 127.0.0.1:8443 --ca-file octelium-data/ca.pem --auth-token - <<<"$TOKEN"
says 5 'end with `.pay`' --homedir ann create key ci --model fast --expire-in 1d
says 3 'no model `fsat`' --homedir ann create key ci.pay --model fsat --budget 1/day --expire-in 1d
PAY=$(key ci.pay --model fast --budget 1/day --homedir ann)
chat 200 "$PAY" fast
chat 403 "$PAY" demo
says 5 '' --homedir ann get members --group eng
says 1 'ci.pay' delete team pay
octeliumctl --homedir ann delete key ci.pay
says 1 'still in team pay through Group eng' delete member ann --team pay
says 0 'ann member eng' get members --team pay
says 0 'Budget pay deleted' delete team pay
says 3 'no team' delete team default

## Made, changed and removed: by an administrator, and by a team's owner
# life_cycle SUFFIX: what ends the names.
life_cycle() {
    local store=store$1 models=models$1 bot=bot$1 old new
    ask() { answers "$1" "$2" "$models./v1/chat/completions" --json '{"model": "quick", "messages": [{"role": "user", "content": "Hi"}]}'; }

    echo first | octeliumctl create service "$store" --upstream http://127.0.0.1:8000 --route /api=http://127.0.0.1:8000/v1 \
        --open-route /hook --secret-file - --allow-user ann
    answers 200 "$ANN" "$store./api/a"
    jq -e '.path == "/v1/a" and .headers.authorization == "Bearer first"' body
    answers 200 '' "$store./hook"
    says 0 'user ann; anybody at /hook http://127.0.0.1:8000' get services
    echo second | octeliumctl set service "$store" --route /api=http://127.0.0.1:8000/v2 --secret-file - --secret-header X-Key open-route-=/hook
    answers 200 "$ANN" "$store./api/a"
    jq -e '.path == "/v2/a" and .headers["x-key"] == "second"' body
    answers 401 '' "$store./hook"

    octeliumctl create provider down --service "$models" --url http://127.0.0.1:9 --price 1/2
    octeliumctl create provider up --service "$models" --url http://127.0.0.1:8003 --price 1/2
    octeliumctl create model quick --service "$models" --target down/a --fallback up/b
    says 0 '(dry run)' create key "$bot" --model quick --expire-in 1d --dry-run
    old=$(key "$bot" --model quick --budget 1/day)
    ask 200 "$old"
    grep -q 'from b' body
    octeliumctl set model quick --service "$models" --fallback up/c timeout=30s
    new=$(octeliumctl rotate key "$bot")
    ask 401 "$old"
    ask 200 "$new"
    grep -q 'from c' body
    octeliumctl set budget "$bot" total=0.000001/day
    ask 429 "$new"
    says 0 "Budget $bot deleted" unset key "$bot" budget
    octeliumctl set key "$bot" service+="$store" --expire-in 2d
    ask 200 "$new"

    octeliumctl set route /api --service "$store" --allow-user "$bot"
    answers 200 "$new" "$store./api"
    answers 403 "$ANN" "$store./api"
    says 2 'use `unset`' set route /api --service "$store" allow-user-="$bot"
    octeliumctl delete route /api --service "$store"
    answers 200 "$ANN" "$store./api"

    octeliumctl delete model quick --service "$models"
    ask 404 "$new"
    octeliumctl delete "key/$bot" "service/$store" "service/$models" "secret/store-token$1"
    says 3 '' get service "$store"
}
background is_listening 'python3 /repository/node/tests/book/model.py 8003'
life_cycle ''
octeliumctl create team lab --viewer ann --upstream 127.0.0.1:9
octeliumctl set team lab upstream+=127.0.0.1:8000,127.0.0.1:8003 --allow-anonymous
octeliumctl set member ann --team lab --role owner
says 0 'ann owner active' get members --team lab
OCTELIUM_HOME=ann life_cycle .lab
says 5 '' --homedir ann set model fast --service ai --fallback down/demo
says 5 '' --homedir ann set team lab --budget 9/day

## A Group from SCIM
says 2 '--admit' create idp company --issuer https://127.0.0.1:9 --client-id gateway
echo dummy | octeliumctl create idp company --issuer https://127.0.0.1:9 --admit all --client-id gateway --secret-file - --group eng=Engineers
SCIM=$(openssl rand -hex 32)
octeliumctl create secret scim --value "$SCIM"
octeliumctl set idp company spec.scim.token.fromSecret=scim spec.trustedEmailDomains+=example.com
answers 201 "$SCIM" /scim/company/v2/Users --json '{"userName": "ann@example.com", "active": true}'
answers 201 "$SCIM" /scim/company/v2/Groups --json "$(jq '{displayName: "Engineers", members: [{value: .id}]}' body)"
says 1 'through an identity provider' delete member ann --group eng
says 0 'ann provider active' get members --group eng
says 3 'not in Group eng' delete member shop --group eng

## The other kinds
says 2 'one period' create budget eng --group eng --total 9/month --per-user 1/day
says 0 'effect: DENY' create policy reads --deny 'ctx.request.http.method != "GET"' -o yaml
echo http://127.0.0.1:8000/hook | octeliumctl create notifier ops --secret-file - --event budget-spent
octeliumctl check notifier ops
says 1 'the model `fast` still uses' delete provider down
octeliumctl delete model fast private
octeliumctl delete provider down up
chat 404 "$OPENAI_API_KEY" down/demo
chat 200 "$OPENAI_API_KEY" demo
