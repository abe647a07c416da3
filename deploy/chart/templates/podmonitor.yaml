{{- include "rhumb.expand" . }}
{{- if .Values.monitoring.podMonitor.enabled }}
{{- $monitor := .Values.monitoring.podMonitor }}
{{- $ca := dict "name" .Values.secrets.admin.name "key" "tls.crt" }}
{{- if include "rhumb.hasIssuer" . }}{{ $ca = dict "name" (include "rhumb.issuedSecret" (list . $ca.name)) "key" "ca.crt" }}{{ end }}
{{- if include "rhumb.usesClusterSecret" . }}{{ $ca = dict "name" .Values.secrets.cluster.name "key" "admin.crt" }}{{ end }}
{{- range $daemon, $name := dict "agent" "rhumb-agent" "director" "rhumb-director" "triton" "triton" }}
{{- if eq $daemon "director" | ternary (include "rhumb.hasDirector" $) (get $.Values $daemon).enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ $name $monitor.labels) }}
spec:
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels: {app.kubernetes.io/name: {{ $name }}}
  podMetricsEndpoints:
    - interval: {{ $monitor.interval }}
      {{- if eq $daemon "triton" }}
      port: openai
      {{- else }}
      port: admin
      scheme: https
      # Some metrics have a pod label of their own, which names an inference pod.
      honorLabels: true
      authorization:
        credentials: {name: {{ (include "rhumb.metricsSecret" $ | fromYaml).name }}, key: token}
      tlsConfig:
        serverName: {{ quote $monitor.serverName }}
        ca:
          secret: {{ toJson $ca }}
      {{- end }}
{{- end }}
{{- end }}
{{- end }}
