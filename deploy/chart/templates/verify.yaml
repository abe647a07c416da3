{{- include "rhumb.expand" . }}
{{- /* Running daemons would refuse a wrong value and go on, so the sync would succeed and the next new pod would fail. */}}
{{- $daemons := list }}
{{- if .Values.agent.enabled }}{{ $daemons = append $daemons "agent" }}{{ end }}
{{- if include "rhumb.hasDirector" . }}{{ $daemons = append $daemons "director" }}{{ end }}
# The files that this sync is about to give to the daemons.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-verify
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list . "rhumb-verify") }}
  {{- include "rhumb.annotations" (include "rhumb.hook" -2 | fromYaml) }}
data:
  {{- range $daemons }}
  {{ . }}.yaml: |
    {{- include (printf "rhumb.%sConfig" .) $ | nindent 4 }}
  {{- end }}
  {{- include "rhumb.policyFile" . | nindent 2 }}
{{- range $daemon := $daemons }}
{{- $values := get $.Values $daemon }}
---
# Checks the files with the new image. If it fails, nothing is applied, and its log names the setting.
apiVersion: batch/v1
kind: Job
metadata:
  name: rhumb-verify-{{ $daemon }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-verify") }}
  {{- include "rhumb.annotations" (set (include "rhumb.hook" -1 | fromYaml) "helm.sh/hook-output-log-policy" "hook-failed") }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 600   # also ends a sync whose image cannot be pulled
  template:
    metadata:
      # A mesh's sidecar would keep the Job from finishing.
      labels: {{ include "rhumb.podLabels" (list $ (dict "app.kubernetes.io/name" "rhumb-verify" "sidecar.istio.io/inject" "false")) }}
      annotations: {linkerd.io/inject: disabled}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- include "rhumb.pod" $ | nindent 6 }}
      {{- with pick ($values.podSpec | default dict) "nodeSelector" "tolerations" }}{{ toYaml . | nindent 6 }}{{ end }}
      containers:
        - name: rhumb
          {{- include "rhumb.image" $ | nindent 10 }}
          args: [check, config, /etc/rhumb/config/{{ $daemon }}.yaml, --skip-files, --policy=/etc/rhumb/config/policy.yaml]
          env:
            {{- include (printf "rhumb.%sEnv" $daemon) $ | trim | nindent 12 }}
            {{- /* The Secrets and ConfigMaps of the others may not exist yet. */}}
            {{- range $values.extraEnv }}
            {{- if or (not .valueFrom) .valueFrom.fieldRef }}
            - {{ toJson . }}
            {{- end }}
            {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            requests: {cpu: 10m, memory: 32Mi}
            limits: {memory: 512Mi}
          {{- include "rhumb.containerSecurity" $ | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /etc/rhumb/config, readOnly: true}
      volumes:
        - name: config
          configMap: {name: rhumb-verify}
{{- end }}
