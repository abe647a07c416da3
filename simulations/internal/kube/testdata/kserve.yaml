# A real KServe model server, behind the Service that KServe's controller makes for an InferenceService in Standard mode.
apiVersion: apps/v1
kind: Deployment
metadata: {name: parrot-predictor, namespace: models}
spec:
  selector: {matchLabels: {app: isvc.parrot-predictor}}
  template:
    metadata: {labels: {app: isvc.parrot-predictor}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: kserve-container
          image: real-kserve
          args: [testdata/kserve_model.py]
          readinessProbe: {httpGet: {path: /v2/health/ready, port: 8080}, periodSeconds: 1}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
---
apiVersion: v1
kind: Service
metadata: {name: parrot-predictor, namespace: models}
spec:
  selector: {app: isvc.parrot-predictor}
  ports: [{name: parrot-predictor, port: 80, targetPort: 8080}]
