# Rendered from deploy/chart by make manifests. See README.md before applying it.

# The keys, teams, prices, routes and names, in the format of rhumb export. Every daemon reloads this file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-policy
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
data:
  policy.yaml: |
    keys: []
