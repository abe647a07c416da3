# Rendered from deploy/chart by make manifests. See README.md before applying it.

# Exposes the gateway through a TCP load balancer. The agents must terminate TLS (agent.tls).
apiVersion: v1
kind: Service
metadata:
  name: triton-inference-lb
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  type: LoadBalancer
  # Preserves source addresses, by which clients and resolvers are located.
  externalTrafficPolicy: Local
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: https, port: 443, targetPort: gateway}
