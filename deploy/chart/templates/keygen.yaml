{{- if and (not .Values.zone) .Values.generateSecret (not .Values.secrets.cluster.data) }}
{{- /* Keys from a template would differ in every rendering, so a Job makes them. It never replaces the Secret. */}}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" "rhumb-keygen" "namespace" .Release.Namespace "annotations" $hook }}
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
{{- $_ := set $hook "helm.sh/hook-weight" "1" }}
apiVersion: batch/v1
kind: Job
metadata: {{ toJson $metadata }}
spec:
  backoffLimit: 3
  # Without Helm, a Job that stayed could not be applied again with another image.
  ttlSecondsAfterFinished: 600
  template:
    metadata:
      labels: {app.kubernetes.io/name: rhumb-keygen}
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
