start_cluster
resource Group staff
resource User ann '{type: HUMAN, groups: [staff]}'

# after: name: ledger
[[ $(octeliumctl why --as ann GET ledger/archive/7) == ALLOWED* ]]
[[ $(octeliumctl why --as ann POST ledger/archive/7) == DENIED* ]]
[[ $(octeliumctl why --as ann DELETE ledger/7) == APPROVAL* ]]
