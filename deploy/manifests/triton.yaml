# An example Triton deployment with one model, and the headless Service through which agents
# discover its pods. An existing Triton deployment needs only the Service.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: triton-models
  namespace: inference
spec:
  # Set spec.volumeName to an existing volume, such as a file share, that holds a model repository
  # with llama. Most dynamic provisioners do not support ReadOnlyMany, and these manifests do not
  # populate the volume. --model-repository also accepts s3:// and gs:// URLs.
  accessModes: [ReadOnlyMany]
  resources:
    requests: {storage: 100Gi}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: triton-llama
  namespace: inference
  labels: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
spec:
  # replicas is omitted because every apply would reset the autoscaler's value (hpa.yaml).
  selector:
    matchLabels: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than --exit-timeout-secs, so that Triton can finish its streams.
      terminationGracePeriodSeconds: 630
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000   # triton-server in NVIDIA's image
        runAsGroup: 1000
        fsGroup: 1000
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: triton
          image: nvcr.io/nvidia/tritonserver:25.09-vllm-python-py3
          args:
            - tritonserver
            - --model-repository=/models
            # After SIGTERM, Triton refuses new connections and lets streams run for this long.
            - --exit-timeout-secs=600
            - --metrics-interval-ms=2000
          ports:
            - {name: http, containerPort: 8000}
            - {name: grpc, containerPort: 8001}
            - {name: metrics, containerPort: 8002}
          # Probe the model, because the server reports ready even with no model loaded. Do not
          # probe port 8002, which returns 200 for any path.
          startupProbe:
            httpGet: {path: /v2/models/llama/ready, port: http}
            periodSeconds: 10
            failureThreshold: 180   # loading may take half an hour
          readinessProbe:
            httpGet: {path: /v2/models/llama/ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /v2/health/live, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: "4", memory: 32Gi, nvidia.com/gpu: "1"}
            limits: {memory: 64Gi, nvidia.com/gpu: "1"}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: models, mountPath: /models, readOnly: true}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: models
          persistentVolumeClaim: {claimName: triton-models, readOnly: true}
        - name: shm   # shared by the server and its backends
          emptyDir: {medium: Memory, sizeLimit: 8Gi}
---
# A headless Service that resolves to every pod's address.
apiVersion: v1
kind: Service
metadata:
  name: triton-llama
  namespace: inference
spec:
  clusterIP: None
  # Agents probe each pod's models themselves, twice a second. A pod is therefore used as soon as
  # it has loaded, a draining pod stays visible, and failing kubelet probes cannot empty the pool.
  publishNotReadyAddresses: true
  # DNS discovery would count a dual-stack pod twice.
  ipFamilyPolicy: SingleStack
  selector: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
  ports:
    - {name: http, port: 8000, targetPort: http}
    - {name: grpc, port: 8001, targetPort: grpc}
    - {name: metrics, port: 8002, targetPort: metrics}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: triton-llama
  namespace: inference
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
