{{- include "rhumb.expand" . }}
{{- if and .Values.certManager.enabled (include "rhumb.hosts" . | fromJsonArray) }}
{{- $isPrivate := include "rhumb.hasPrivateTLS" . }}
{{- with .Values.certManager.acme }}
{{- if .email }}
# Passes DNS-01 challenges by sending signed updates to a director.
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: rhumb
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  acme:
    server: {{ quote .server }}
    email: {{ quote .email }}
    privateKeySecretRef: {name: rhumb-acme-account}
    solvers:
      - dns01:
          cnameStrategy: Follow
          rfc2136:
            nameserver: {{ required "certManager.acme.nameserver is not set; write a director's address as HOST:53" .nameserver | quote }}
            tsigKeyName: cert-manager
            tsigAlgorithm: HMACSHA256
            tsigSecretSecretRef: {name: {{ $.Values.secrets.acme.name }}, key: secret}
---
{{- end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: rhumb
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
  {{- if not $isPrivate }}
  annotations:
    # The director needs the Secret to start, and must be running to pass the challenge.
    cert-manager.io/issue-temporary-certificate: "true"
  {{- end }}
spec:
  secretName: {{ include "rhumb.tlsSecret" . }}
  {{- with .Values.commonLabels }}
  secretTemplate: {labels: {{ toJson . }}}
  {{- end }}
  dnsNames: {{ include "rhumb.hosts" . }}
  issuerRef: {{ .Values.certManager.issuerRef | default (and $isPrivate .Values.certManager.fleetIssuerRef) | default (dict "kind" "Issuer" "name" "rhumb") | toJson }}
{{- end }}
