apiVersion: v2
name: octelium
description: An identity-aware API gateway
type: application
version: 0.7.0
appVersion: "0.7.0"
# The image has no shell, so preStop needs the `sleep` action.
kubeVersion: ">=1.30.0-0"
