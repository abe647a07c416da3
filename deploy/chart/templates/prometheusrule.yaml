{{- with .Values.monitoring.prometheusRule }}
{{- if .enabled }}
{{- $groups := list }}
{{- range $file, $_ := $.Files.Glob "alerts/*.yaml" }}{{ $groups = concat $groups ($.Files.Get $file | fromYaml).groups }}{{ end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: rhumb
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb" .labels) }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
