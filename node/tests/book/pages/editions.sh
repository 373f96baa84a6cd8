start_cluster --edition 1
resource User deploy '{type: WORKLOAD, authorization: {policies: [octelium-api-full-access]}}'
octeliumctl create key deploy --user deploy --expire-in 1d
resource User bob '{type: HUMAN, authorization: {policies: [http-read-only]}}'
resource Service wiki '{upstream: "http://127.0.0.1:8000", allow: {users: [deploy]}}'

# after: spec.edition=2
[[ $(octeliumctl why --as bob GET wiki/) == DENIED* ]]

# after: spec.edition=1
[[ $(octeliumctl why --as bob GET wiki/) == ALLOWED* ]]
