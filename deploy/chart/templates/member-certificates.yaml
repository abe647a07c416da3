{{- include "rhumb.expand" . }}
{{- if include "rhumb.hasIssuer" . }}
{{- $secrets := .Values.secrets }}
{{- $admin := print "rhumb-" .Values.director.name "-admin" }}
{{- $names := list "rhumb-admin" "localhost" $admin (printf "%s.%s.svc" $admin .Release.Namespace) }}
{{- $certificates := dict $secrets.admin.name (dict "dnsNames" $names "ipAddresses" (list "127.0.0.1")) }}
{{- if .Values.agent.enabled }}
  {{- $uris := list (print "rhumb://region/" (include "rhumb.region" .)) }}
  {{- range (include "rhumb.agentConfig" . | fromYaml).agent.endpoints }}
    {{- $query := "" }}
    {{- with .addresses }}{{ $query = print "?address=" (join "&address=" .) }}{{ end }}
    {{- $uris = append $uris (print "rhumb://endpoint/" .url $query) }}
  {{- end }}
  {{- range dig .Values.region "geographies" list .Values.regions }}{{ $uris = append $uris (print "rhumb://geography/" .) }}{{ end }}
  {{- $_ := set $certificates (include "rhumb.regionSecret" .) (dict "uris" $uris) }}
{{- end }}
{{- if include "rhumb.hasDirector" . }}
  {{- $_ := set $certificates (include "rhumb.directorSecret" .) (dict "uris" (list (print "rhumb://director/" .Values.director.name))) }}
{{- end }}
{{- range $name, $spec := $certificates }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  secretName: {{ include "rhumb.issuedSecret" (list $ $name) }}
  {{- with $.Values.commonLabels }}
  secretTemplate: {labels: {{ toJson . }}}
  {{- end }}
  issuerRef: {{ toJson $.Values.certManager.fleetIssuerRef }}
  {{- toYaml $spec | nindent 2 }}
{{- end }}
{{- end }}
