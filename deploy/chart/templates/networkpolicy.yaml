{{- include "rhumb.expand" . }}
{{- if .Values.networkPolicy.enabled }}
{{- $monitoring := printf "{kubernetes.io/metadata.name: %s}" .Values.monitoring.namespace }}
{{- if .Values.agent.enabled }}
---
# The gateway and gossip ports are open and rely on their own authentication. The admin API is
# limited to Prometheus; operators use kubectl port-forward.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rhumb-agent
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - {port: gateway}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
    {{- if include "rhumb.hasPlainPort" . }}
    - from:
        - namespaceSelector: {}
      ports:
        - {port: plain}
    {{- end }}
    - from:
        - namespaceSelector:
            matchLabels: {{ $monitoring }}
      ports:
        - {port: admin}
{{- end }}
{{- if include "rhumb.hasDirector" . }}
---
# The director's admin API is limited to Prometheus and the periodic check.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: rhumb-{{ .Values.director.name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: {{ .Values.director.name }}}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- if .Values.zone }}
        - {port: dns}
        - {port: dns-udp, protocol: UDP}
        - {port: redirect}
        {{- end }}
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
    - from:
        - namespaceSelector:
            matchLabels: {{ $monitoring }}
        {{- if .Values.check.enabled }}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-check}
        {{- end }}
      ports:
        - {port: admin}
{{- end }}
{{- if .Values.triton.enabled }}
---
# Triton has no authentication or rate limits, so only agents may send it requests. Prometheus is
# admitted to the OpenAI port, which also serves the metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: triton
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: triton}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
    - from:
        - namespaceSelector:
            matchLabels: {{ $monitoring }}
      ports:
        - {port: openai}
{{- end }}
{{- end }}
