# Two real Triton servers behind a Service whose ports are named as in NVIDIA's charts.
apiVersion: v1
kind: Namespace
metadata: {name: models}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: triton, namespace: models}
spec:
  replicas: 2
  selector: {matchLabels: {app: triton}}
  template:
    metadata: {labels: {app: triton}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: triton
          image: real-triton
          args: [--model-repository=repository]
          readinessProbe: {httpGet: {path: /v2/health/ready, port: 8000}, periodSeconds: 1}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: triton, namespace: models}
spec:
  selector: {app: triton}
  ports:
    - {name: http-inference-server, port: 8000}
    - {name: grpc-inference-server, port: 8001}
    - {name: metrics-inference-server, port: 8002}
