# An application with rhumb connect as a sidecar; see docs/clients.md. Set the two images and the redirector's URL.
# A sidecar in initContainers, which needs Kubernetes 1.29, starts before the application and stops after it.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: application
spec:
  selector:
    matchLabels: {app: application}
  template:
    metadata:
      labels: {app: application}
    spec:
      initContainers:
        - name: rhumb-connect
          image: registry.example.com/rhumb:VERSION
          args: [connect, "https://route.inference.example.com"]
          restartPolicy: Always
          resources:
            requests: {cpu: 50m, memory: 64Mi}
          securityContext:
            runAsNonRoot: true
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
            seccompProfile: {type: RuntimeDefault}
          volumeMounts:
            - {name: large-requests, mountPath: /tmp}
      containers:
        - name: application
          image: registry.example.com/application:VERSION
          env:
            - {name: OPENAI_BASE_URL, value: "http://127.0.0.1:8410/v1"}
            - {name: ANTHROPIC_BASE_URL, value: "http://127.0.0.1:8410"}
      volumes:
        - {name: large-requests, emptyDir: {}}
