start_cluster
resource Group shop-leads
resource Namespace shop '{team: {owners: {groups: [shop-leads]}}}'
resource User lea '{type: HUMAN, groups: [shop-leads]}'
resource User deploy.shop '{type: WORKLOAD}'
TOKEN=$(octeliumctl create credential lea --user lea -o json | jq -r .authenticationToken.authenticationToken)
(
    export OCTELIUM_HOME=$PWD/lea
    octeliumctl login --domain example.com --ca-file ca.pem --auth-token - <<<"$TOKEN"
    octeliumctl create key deploy.shop --user deploy.shop --expire-in 90d
)
echo not-a-real-secret | octeliumctl create secret company-sso --file -
octeliumctl create group staff
octeliumctl create identityprovider company --issuer https://acme.okta.com --admit all --client-id gateway --secret company-sso --group staff=Employees

# after: set identityprovider company
curl -fsS --cacert ca.pem https://example.com/scim/company/v2/Users -H "Authorization: Bearer $(cat scim.token)" \
    --json '{"userName": "ann@example.com", "active": true}'
[[ $(octeliumctl get user) == *ann-* ]]
