{{- include "rhumb.expand" . }}
{{- if and .Values.agent.enabled .Values.expose.ingress.enabled }}
# Terminates TLS for all traffic to this region: the zone apex, model names, the region's own names
# and spillover from other regions. Keep the body size and timeouts equal to agent.limits.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: triton-ingress
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
  {{- include "rhumb.annotations" .Values.expose.ingress.annotations }}
spec:
  ingressClassName: {{ .Values.expose.ingress.className }}
  tls:
    - hosts: {{ include "rhumb.hosts" . }}
      secretName: {{ include "rhumb.tlsSecret" . }}
  rules:
    {{- range include "rhumb.hosts" . | fromJsonArray }}
    - host: {{ quote . }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: {name: {{ $.Values.expose.clusterIP.name }}, port: {number: 8000}}
    {{- end }}
{{- if .Values.expose.ingress.grpc }}
---
# ingress-nginx takes one backend protocol per Ingress, so gRPC needs its own.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: triton-ingress-grpc
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
  {{- include "rhumb.annotations" (merge (dict "nginx.ingress.kubernetes.io/backend-protocol" "GRPC") .Values.expose.ingress.annotations) }}
spec:
  ingressClassName: {{ .Values.expose.ingress.className }}
  tls:
    - hosts: {{ include "rhumb.hosts" . }}
      secretName: {{ include "rhumb.tlsSecret" . }}
  rules:
    {{- range include "rhumb.hosts" . | fromJsonArray }}
    - host: {{ quote . }}
      http:
        paths:
          {{- range list "inference.GRPCInferenceService" "grpc.health.v1.Health" }}
          - path: /{{ . }}/
            pathType: ImplementationSpecific   # the other types may not contain dots
            backend:
              service: {name: {{ $.Values.expose.clusterIP.name }}, port: {number: 8000}}
          {{- end }}
    {{- end }}
{{- end }}
{{- end }}
