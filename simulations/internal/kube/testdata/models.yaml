# A simulated inference server. The test replaces NAME and MODEL.
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME, namespace: models}
spec:
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: pod
          image: rhumb:latest
          args: [pod, --model=MODEL, "--listen=:8000", "--openai=:9000", "--metrics-listen=:8002", --slots=32, --inter-token=100ms]
          readinessProbe: {httpGet: {path: /v2/health/ready, port: 8000}, periodSeconds: 2, timeoutSeconds: 5}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: NAME, namespace: models}
spec:
  selector: {app: NAME}
  ports:
    - {name: http, port: 8000}
    - {name: openai, port: 9000}
    - {name: metrics, port: 8002}
