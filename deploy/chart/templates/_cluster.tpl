{{/*
A release without a zone serves one cluster. It is a fleet of one region whose director has no public address, and only
keeps the keys, the counts and the bill, and serves the dashboard.
*/}}

{{- define "rhumb.hasDirector" -}}
{{- if or .Values.director.enabled (not .Values.zone) }}true{{ end -}}
{{- end }}

{{- define "rhumb.serviceNamespace" -}}
{{- $service := .Values.service | default "" -}}
{{- contains "/" $service | ternary (dir $service) .Release.Namespace -}}
{{- end }}

{{- define "rhumb.clusterEndpoint" -}}
http://rhumb-agent.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:8000
{{- end }}

{{- define "rhumb.clusterGossip" -}}
rhumb-{{ .Values.director.name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7946
{{- end }}

{{- define "rhumb.validateCluster" -}}
{{- $agent := .Values.agent.config.agent -}}
{{- $expose := .Values.expose -}}
{{- $fleet := "for a fleet, set zone, regions and directors, or pass the values.yaml that rhumb init wrote for this cluster" -}}
{{- if not (or .Values.service $agent.discovery) -}}
  {{- fail (print "set service to the Service of your inference pods, as NAME or NAMESPACE/NAME; " $fleet) -}}
{{- end -}}
{{- range $value, $isSet := dict
  "agent.config.agent.endpoints" $agent.endpoints
  "agent.enabled=false" (not .Values.agent.enabled)
  "director.enabled" .Values.director.enabled
  "director.name" (ne .Values.director.name "ns1")
  "check.enabled" .Values.check.enabled
  "certManager.acme" (include "rhumb.usesACME" .)
-}}
  {{- if $isSet }}{{ fail (printf "%s needs a zone; remove it, or %s" $value $fleet) }}{{ end -}}
{{- end -}}
{{- if and $agent.region (not (include "rhumb.hasIssuer" .)) -}}
  {{- fail (print "a region's name needs a zone or certManager.fleetIssuerRef; remove it, or " $fleet) -}}
{{- end -}}
{{- range list "region" "director" "gossip" "admin" "keys" -}}
  {{- if (get $.Values.secrets .).data }}{{ fail (printf "secrets.%s needs a zone; use secrets.cluster, or %s" . $fleet) }}{{ end -}}
{{- end -}}
{{- if $expose.loadBalancer.enabled }}{{ fail "expose.loadBalancer needs a zone; use expose.ingress or expose.gatewayAPI" }}{{ end -}}
{{- $isProxied := or $expose.ingress.enabled $expose.gatewayAPI.enabled -}}
{{- if and (or $isProxied (and .Values.certManager.enabled .Values.certManager.issuerRef)) (not $expose.hosts) -}}
  {{- fail "set expose.hosts to the names that clients use, such as {llm.example.com}" -}}
{{- end -}}
{{- end }}
