# Rendered from deploy/chart by make manifests. See README.md before applying it.

# Exposes the gateway on a port of every node, for development.
apiVersion: v1
kind: Service
metadata:
  name: triton-inference-nodeport
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  type: NodePort
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: http, port: 8000, targetPort: gateway, nodePort: 30800}
