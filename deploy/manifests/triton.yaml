# Rendered from deploy/chart by make manifests. See README.md before applying it.

apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: triton-llama
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"triton","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION","inference.example.com/model":"llama"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
---
# The model repository. Most dynamic provisioners do not support ReadOnlyMany, and nothing here
# populates the volume, so set spec.volumeName to an existing one, such as a file share.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: triton-models
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"triton","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION","inference.example.com/model":"llama"}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadOnlyMany]
  resources:
    requests: {storage: 100Gi}
---
# The headless Service through which agents discover the pods. Any inference server needs one.
apiVersion: v1
kind: Service
metadata:
  name: triton-llama
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"triton","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION","inference.example.com/model":"llama"}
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
    - {name: openai, port: 9000, targetPort: openai}
    - {name: metrics, port: 8002, targetPort: openai}   # the frontend serves /metrics itself
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: triton-llama
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"triton","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION","inference.example.com/model":"llama"}
spec:
  # replicas is omitted because every upgrade would reset the autoscaler's value.
  selector:
    matchLabels: {app.kubernetes.io/name: triton, inference.example.com/model: llama}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {"app.kubernetes.io/name":"triton","app.kubernetes.io/part-of":"rhumb","inference.example.com/model":"llama"}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After SIGTERM, the OpenAI frontend waits for its open requests.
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
          # The OpenAI frontend runs Triton in its own process and also opens the KServe ports.
          args:
            - python3
            - /opt/tritonserver/python/openai/openai_frontend/main.py
            - --model-repository=/models
            - --tokenizer=/models/llama/tokenizer
            - --openai-port=9000
            - --enable-kserve-frontends
            - --default-max-tokens=2048
          env:
            # vLLM and Hugging Face write their caches below the home directory.
            - {name: HOME, value: /var/lib/triton}
          ports:
            - {name: http, containerPort: 8000}
            - {name: grpc, containerPort: 8001}
            - {name: openai, containerPort: 9000}
          # Probe the model, because the server reports ready even with no model loaded.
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
            limits:
              memory: 64Gi
              nvidia.com/gpu: "1"
            requests:
              cpu: "4"
              memory: 32Gi
              nvidia.com/gpu: "1"
          securityContext:
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: models, mountPath: /models, readOnly: true}
            - {name: home, mountPath: /var/lib/triton}
            - {name: shm, mountPath: /dev/shm}
      volumes:
        - name: models
          persistentVolumeClaim: {claimName: triton-models, readOnly: true}
        - name: home
          emptyDir: {}
        - name: shm   # shared by the server and its backends
          emptyDir: {medium: Memory, sizeLimit: 8Gi}
