# Rendered from deploy/chart by make manifests. See README.md before applying it.

# Terminates TLS for all traffic to this region: the zone apex, model names, the region's own names
# and spillover from other regions. Keep the body size and timeouts equal to agent.limits.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: triton-ingress
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
  annotations:
    nginx.ingress.kubernetes.io/proxy-body-size: 100m
    nginx.ingress.kubernetes.io/proxy-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-read-timeout: "600"
    nginx.ingress.kubernetes.io/proxy-send-timeout: "30"
spec:
  ingressClassName: nginx
  tls:
    - hosts: ["inference.example.com","*.inference.example.com","*.region.inference.example.com","*.route.inference.example.com"]
      secretName: inference-tls
  rules:
    - host: "inference.example.com"
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: triton-inference, port: {number: 8000}}
    - host: "*.inference.example.com"
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: triton-inference, port: {number: 8000}}
    - host: "*.region.inference.example.com"
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: triton-inference, port: {number: 8000}}
    - host: "*.route.inference.example.com"
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: triton-inference, port: {number: 8000}}
