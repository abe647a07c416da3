{{- if .Values.triton.enabled }}
{{- $triton := .Values.triton }}
{{- $label := regexReplaceAll "[^a-z0-9]" (lower $triton.model) "-" | trimAll "-" }}
{{- $name := print "triton-" $label }}
{{- $labels := printf "{app.kubernetes.io/name: triton, inference.example.com/model: %s}" (toYaml $label) }}
# The model repository. Most dynamic provisioners do not support ReadOnlyMany, and nothing here
# populates the volume, so set spec.volumeName to an existing one, such as a file share.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: triton-models
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "triton" (fromYaml $labels)) }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadOnlyMany]
  {{- with $triton.volumeName }}
  volumeName: {{ quote . }}
  {{- end }}
  {{- if or $triton.volumeName $triton.storage.className }}
  storageClassName: {{ quote $triton.storage.className }}
  {{- end }}
  resources:
    requests: {storage: {{ $triton.storage.size }}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "triton" (fromYaml $labels)) }}
spec:
  # replicas is omitted because every upgrade would reset the autoscaler's value.
  selector:
    matchLabels: {{ $labels }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  template:
    metadata:
      labels: {{ include "rhumb.podLabels" (list . (fromYaml $labels)) }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After SIGTERM, the OpenAI frontend waits for its open requests.
      terminationGracePeriodSeconds: 630
      securityContext:
        runAsNonRoot: true
        {{- if not $.Values.platformAssignsUser }}
        runAsUser: 1000   # triton-server in NVIDIA's image
        runAsGroup: 1000
        fsGroup: 1000
        {{- end }}
        seccompProfile: {type: RuntimeDefault}
      {{- with $triton.podSpec }}{{ toYaml . | nindent 6 }}{{ end }}
      containers:
        - name: triton
          image: {{ $triton.image }}
          # The OpenAI frontend runs Triton in its own process and also opens the KServe ports.
          args:
            - python3
            - /opt/tritonserver/python/openai/openai_frontend/main.py
            - --model-repository=/models
            - --tokenizer={{ $triton.tokenizer }}
            - --openai-port=9000
            - --enable-kserve-frontends
            {{- with $triton.defaultMaxTokens }}
            - --default-max-tokens={{ int . }}
            {{- end }}
          env:
            # vLLM and Hugging Face write their caches below the home directory.
            - {name: HOME, value: /var/lib/triton}
            {{- with $triton.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: http, containerPort: 8000}
            - {name: grpc, containerPort: 8001}
            - {name: openai, containerPort: 9000}
          # Probe the model, because the server reports ready even with no model loaded.
          startupProbe:
            httpGet: {path: /v2/models/{{ $triton.model }}/ready, port: http}
            periodSeconds: 10
            failureThreshold: 180   # loading may take half an hour
          readinessProbe:
            httpGet: {path: /v2/models/{{ $triton.model }}/ready, port: http}
            periodSeconds: 5
            timeoutSeconds: 3
          livenessProbe:
            httpGet: {path: /v2/health/live, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            {{- toYaml $triton.resources | nindent 12 }}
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
---
# The headless Service through which agents discover the pods. Any inference server needs one.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "triton" (fromYaml $labels)) }}
spec:
  clusterIP: None
  # Agents probe each pod's models themselves, twice a second. A pod is therefore used as soon as
  # it has loaded, a draining pod stays visible, and failing kubelet probes cannot empty the pool.
  publishNotReadyAddresses: true
  # DNS discovery would count a dual-stack pod twice.
  ipFamilyPolicy: SingleStack
  selector: {{ $labels }}
  ports:
    - {name: http, port: 8000, targetPort: http}
    - {name: grpc, port: 8001, targetPort: grpc}
    - {name: openai, port: 9000, targetPort: openai}
    - {name: metrics, port: 8002, targetPort: openai}   # the frontend serves /metrics itself
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "triton" (fromYaml $labels)) }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{ $labels }}
{{- end }}
