{{- include "rhumb.expand" . }}
{{- if and .Values.agent.enabled .Values.expose.gatewayAPI.enabled }}
{{- $gateway := .Values.expose.gatewayAPI }}
{{- if $gateway.className }}
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata:
  name: rhumb
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
  {{- include "rhumb.annotations" $gateway.annotations }}
spec:
  gatewayClassName: {{ quote $gateway.className }}
  {{- with $gateway.addresses }}
  addresses: {{ toJson . }}
  {{- end }}
  listeners:
    - name: https
      protocol: HTTPS
      port: 443
      tls:
        mode: Terminate
        certificateRefs: [{name: {{ include "rhumb.tlsSecret" . }}}]
---
{{- end }}
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  name: rhumb
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
spec:
  parentRefs: {{ $gateway.parentRefs | default (list (dict "name" "rhumb")) | toJson }}
  hostnames: {{ include "rhumb.hosts" . }}
  rules:
    - backendRefs: [{name: {{ .Values.expose.clusterIP.name }}, port: 8000}]
      # Disables the proxy's limit on a whole request, which would end long streams.
      timeouts: {request: 0s}
{{- end }}
