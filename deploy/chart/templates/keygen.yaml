{{- if and (include "rhumb.usesClusterSecret" .) .Values.generateSecret (not .Values.secrets.cluster.data) }}
{{- /* Keys from a template would differ in every rendering, so a Job makes them. It never replaces the Secret. */}}
{{- $labels := include "rhumb.labels" (list . "rhumb-keygen") | fromJson }}
{{- $metadata := dict "name" "rhumb-keygen" "namespace" .Release.Namespace "labels" $labels "annotations" (include "rhumb.hook" 0 | fromYaml) }}
{{- if and .Values.networkPolicy.enabled .Values.networkPolicy.egress }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{ toJson $metadata }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: rhumb-keygen}
  policyTypes: [Egress]
  egress:
    - {{ include "rhumb.toAPIServer" . }}
---
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ toJson $metadata }}
automountServiceAccountToken: false
---
# Helm removes this permission when the Job has succeeded.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ toJson $metadata }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ toJson $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rhumb-keygen}
subjects:
  - {kind: ServiceAccount, name: rhumb-keygen, namespace: {{ .Release.Namespace }}}
---
{{- $_ := set $metadata "annotations" (include "rhumb.hook" 1 | fromYaml) }}
apiVersion: batch/v1
kind: Job
metadata: {{ toJson $metadata }}
spec:
  backoffLimit: 3
  # Without Helm, a Job that stayed could not be applied again with another image.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {{ include "rhumb.podLabels" (list . (dict "app.kubernetes.io/name" "rhumb-keygen")) }}
    spec:
      restartPolicy: Never
      serviceAccountName: rhumb-keygen
      automountServiceAccountToken: true
      {{- include "rhumb.pod" . | nindent 6 }}
      {{- with pick .Values.agent.podSpec "nodeSelector" "tolerations" }}{{ toYaml . | nindent 6 }}{{ end }}
      containers:
        - name: rhumb
          {{- include "rhumb.image" . | nindent 10 }}
          args:
            - keygen
            - cluster
            - --endpoint={{ include "rhumb.clusterEndpoint" . }}
            - --out=/run/rhumb/keys
            - --secret={{ .Release.Namespace }}/{{ .Values.secrets.cluster.name }}
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 128Mi}
          {{- include "rhumb.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: keys, mountPath: /run/rhumb}
      volumes:
        - name: keys
          emptyDir: {medium: Memory, sizeLimit: 1Mi}
{{- end }}
