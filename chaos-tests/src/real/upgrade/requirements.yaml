# requirements
kind: Policy
metadata: {name: reading}
spec: {require: [{readOnly: true}]}
