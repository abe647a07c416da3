# Rendered from deploy/chart by make manifests. See README.md before applying it.

# Exposes the gateway inside the cluster. kube-proxy balances connections rather than requests. That
# is sufficient, because every agent balances each request across all pods.
apiVersion: v1
kind: Service
metadata:
  name: triton-inference
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - name: http
      port: 8000
      targetPort: 8000   # by number, because the port's name changes when the agents gain TLS
