{{- /* A policy cannot select the API server, so this rule names its usual ports. */}}
{{- define "rhumb.toAPIServer" -}}
ports: [{port: 443}, {port: 6443}, {port: 8443}]
{{- end }}

{{/*
A policy for the pods of one name, to which further rules can be appended. It allows DNS, which has port 5353 on OpenShift,
and HTTPS. Through this cluster's own load balancer, HTTPS arrives at port 8443 or 8000 of the agents.
*/}}
{{- define "rhumb.egressPolicy" -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ last . }}-egress
  namespace: {{ (first .).Release.Namespace }}
  labels: {{ include "rhumb.labels" . }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: {{ last . }}}
  policyTypes: [Egress]
  egress:
    - ports: [{port: 53}, {port: 53, protocol: UDP}, {port: 5353}, {port: 5353, protocol: UDP}]
    - ports: [{port: 443}]
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
      ports: [{port: 8000}, {port: 8443}]
{{- end }}

{{- include "rhumb.expand" . }}
{{- if and .Values.networkPolicy.enabled .Values.networkPolicy.egress }}
{{- $toMembers := "ports: [{port: 7946}, {port: 7946, protocol: UDP}]" }}
{{- if .Values.agent.enabled }}
---
{{ include "rhumb.egressPolicy" (list . "rhumb-agent") }}
    - {{ $toMembers }}
    {{- with include "rhumb.watched" . | fromJsonArray }}
    - {{ include "rhumb.toAPIServer" $ }}
    # The inference pods, whose ports only their Services know.
    - to:
        - namespaceSelector:
            matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: {{ toJson . }}}]
    {{- end }}
{{- end }}
{{- if include "rhumb.hasDirector" . }}
---
{{ include "rhumb.egressPolicy" (list . "rhumb-director") }}
    - {{ $toMembers }}
{{- end }}
{{- if .Values.check.enabled }}
---
{{ include "rhumb.egressPolicy" (list . "rhumb-check") }}
    - to:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-director}
    {{- with .Values.check.pushgateway }}
    - ports: [{port: {{ regexFind ":[0-9]+$" (urlParse .).host | trimPrefix ":" | default (hasPrefix "https:" . | ternary 443 80) }}}]
    {{- end }}
{{- end }}
{{- end }}
