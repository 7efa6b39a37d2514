apiVersion: v2
name: tsoracle
description: Strictly increasing timestamps, gapless sequences and leases
type: application
version: 0.13.0
# The package version, which is also the default image tag.
appVersion: "0.13.0"
kubeVersion: ">=1.25.0-0"
