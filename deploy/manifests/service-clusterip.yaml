# Exposes the gateway inside the cluster at http://triton-inference:8000, with Triton's API.
# Clients of an existing Triton Service with this name need no change. To bypass Rhumb again, point
# the selector back at the Triton pods.
#
# kube-proxy balances connections rather than requests. That is sufficient, because every agent
# balances each request across all pods.
apiVersion: v1
kind: Service
metadata:
  name: triton-inference
  namespace: inference
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: http, port: 8000, targetPort: gateway}
