# Exposes the gateway on every node at http://NODE:30800, for development.
apiVersion: v1
kind: Service
metadata:
  name: triton-inference-nodeport
  namespace: inference
spec:
  type: NodePort
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: http, port: 8000, targetPort: gateway, nodePort: 30800}
