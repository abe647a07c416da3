# Rendered from deploy/chart by make manifests. See README.md before applying it.

# The gateway and gossip ports are open and rely on their own authentication. The admin API is
# limited to Prometheus; operators use kubectl port-forward.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: gateway}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
      ports:
        - {port: admin}
---
# The director's admin API is limited to Prometheus and the periodic check.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rhumb-ns1
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: dns}
        - {port: dns-udp, protocol: UDP}
        - {port: redirect}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-check}
      ports:
        - {port: admin}
---
# Triton has no authentication or rate limits, so only agents may send it requests. Prometheus is
# admitted to the OpenAI port, which also serves the metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: triton
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: triton}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
      ports:
        - {port: openai}
