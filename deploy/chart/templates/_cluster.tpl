{{/*
A release without a zone serves one cluster. It is a fleet of one region whose director has no public address, and only
keeps the keys, the counts and the bill, and serves the dashboard. All its key files are in secrets.cluster.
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

{{/*
The source of a Secret's volume. The arguments are the root context, the Secret's name in a fleet, and the files that
secrets.cluster provides in its place, each as KEY or KEY=PATH.
*/}}
{{- define "rhumb.secretVolume" -}}
{{- $values := (first .).Values -}}
{{- if $values.zone -}}
secret: {secretName: {{ index . 1 }}, defaultMode: 0440}
{{- else -}}
{{- $items := list -}}
{{- range slice . 2 }}{{ $items = append $items (dict "key" (splitList "=" . | first) "path" (splitList "=" . | last)) }}{{ end -}}
secret: {secretName: {{ $values.secrets.cluster.name }}, defaultMode: 0440, items: {{ toJson $items }}}
{{- end -}}
{{- end }}

{{/* The volumes that both daemons have. */}}
{{- define "rhumb.commonVolumes" -}}
- name: gossip
  {{ include "rhumb.secretVolume" (list . .Values.secrets.gossip.name "gossip.key") }}
- name: admin
  {{ include "rhumb.secretVolume" (list . .Values.secrets.admin.name "admin.token=token" "admin.crt=tls.crt" "admin.key=tls.key") }}
{{- if .Values.monitoring.podMonitor.enabled }}
- name: metrics
  secret: {secretName: {{ (include "rhumb.metricsSecret" . | fromYaml).name }}, defaultMode: 0440}
{{- end }}
{{- end }}

{{- define "rhumb.validateCluster" -}}
{{- $agent := .Values.agent.config.agent -}}
{{- $expose := .Values.expose -}}
{{- $fleet := "for a fleet, pass the values.yaml that rhumb init wrote for this cluster" -}}
{{- if not (or .Values.service $agent.discovery) -}}
  {{- fail (print "set service to the Service of your inference pods, as NAME or NAMESPACE/NAME; " $fleet) -}}
{{- end -}}
{{- range $value, $isSet := dict
  "agent.config.agent.region" $agent.region
  "agent.config.agent.endpoints" $agent.endpoints
  "agent.enabled=false" (not .Values.agent.enabled)
  "director.enabled" .Values.director.enabled
  "director.name" (ne .Values.director.name "ns1")
  "check.enabled" .Values.check.enabled
  "certManager.acme" (include "rhumb.usesACME" .)
-}}
  {{- if $isSet }}{{ fail (printf "%s needs a zone; remove it, or %s" $value $fleet) }}{{ end -}}
{{- end -}}
{{- range list "region" "director" "gossip" "admin" "keys" -}}
  {{- if (get $.Values.secrets .).data }}{{ fail (printf "secrets.%s needs a zone; use secrets.cluster, or %s" . $fleet) }}{{ end -}}
{{- end -}}
{{- if $expose.loadBalancer.enabled }}{{ fail "expose.loadBalancer needs a zone; use expose.ingress or expose.gatewayAPI" }}{{ end -}}
{{- $isProxied := or $expose.ingress.enabled $expose.gatewayAPI.enabled -}}
{{- if and (or $isProxied .Values.certManager.enabled) (not $expose.hosts) -}}
  {{- fail "set expose.hosts to the names that clients use, such as {llm.example.com}" -}}
{{- end -}}
{{- end }}
