apiVersion: v2
name: rhumb
description: A global traffic director for LLM inference. One release serves one cluster, or is part of a fleet.
type: application
# make release replaces both versions.
version: 0.0.0-dev
appVersion: latest
kubeVersion: ">=1.26.0-0"
