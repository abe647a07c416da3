{{- include "rhumb.expand" . }}
{{- $unused := dict "acme" (not (include "rhumb.usesACME" .)) "tls" .Values.certManager.enabled "check" (not .Values.check.enabled) "metrics" (not .Values.monitoring.podMonitor.enabled) }}
{{- range $role, $secret := set (deepCopy .Values.secrets) "metrics" (include "rhumb.metricsSecret" . | fromYaml) }}
{{- if and $secret.data (not (get $unused $role)) }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ eq $role "director" | ternary (include "rhumb.directorSecret" $) $secret.name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
  annotations:
    # Otherwise an upgrade without secrets.yaml would delete the Secret.
    helm.sh/resource-policy: keep
type: {{ has $role (list "tls" "redirect") | ternary "kubernetes.io/tls" "Opaque" }}
data:
  {{- range $file, $text := $secret.data }}
  {{- if and (eq $role "tls") (or $.Values.expose.ingress.enabled $.Values.expose.gatewayAPI.enabled) }}
  {{- /* A controller reads this Secret too, and may reject the later certificates of a series. */}}
  {{- $text = splitList "-----BEGIN RHUMB LATER CERTIFICATE" $text | first }}
  {{- end }}
  {{ quote $file }}: {{ b64enc $text | quote }}
  {{- end }}
{{- end }}
{{- end }}
{{- with .Values.trustedCAs }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-trust
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
data:
  ca.crt: {{ quote . }}
{{- end }}
