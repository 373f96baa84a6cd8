start_cluster
resource Group staff
resource User ann '{type: HUMAN, groups: [staff]}'

# after: create service orders
[[ $(octeliumctl why --as ann GET orders/7) == ALLOWED* ]]
[[ $(octeliumctl why --as ann DELETE orders/7) == DENIED* ]]

# after: name: ledger
[[ $(octeliumctl why --as ann GET ledger/archive/7) == ALLOWED* ]]
[[ $(octeliumctl why --as ann POST ledger/archive/7) == DENIED* ]]
[[ $(octeliumctl why --as ann DELETE ledger/7) == APPROVAL* ]]
