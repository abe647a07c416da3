# Allows only agents to send requests to Triton. Triton itself has no authentication or rate
# limits, and any client could unload its models.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: triton
  namespace: inference
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: triton}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
      ports:
        - {port: http}
        - {port: grpc}
        - {port: metrics}
    - from:   # adjust to the namespace of your Prometheus
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
      ports:
        - {port: metrics}
---
# The gateway and gossip ports are open and rely on their own authentication. The admin API is
# limited to Prometheus; operators use kubectl port-forward.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rhumb-agent
  namespace: inference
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
