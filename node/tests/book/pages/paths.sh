start_quickstart

# after: --open-route /hook
# The restricted route is still there.
token=$(octeliumctl create key paths --user build-bot --expire-in 1d)
curl -sS --cacert octelium-data/ca.pem -H "Authorization: Bearer $token" https://shop.octelium.localhost:8443/admin >"$OUTPUT"
expect DENIED
