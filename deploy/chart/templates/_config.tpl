{{/* The daemons' configuration files: the chart's addresses and paths, overlaid with the user's settings. */}}

{{- define "rhumb.commonConfig" -}}
admin:
  listen: ":8088"
  token_file: /etc/rhumb/admin/token
  tls: {cert_file: /etc/rhumb/admin/tls.crt, key_file: /etc/rhumb/admin/tls.key}
fleet:
  ca_file: /etc/rhumb/fleet/fleet.pem
  cert_file: /etc/rhumb/fleet/{{ . }}.pem
  key_file: /etc/rhumb/fleet/{{ . }}.key
{{- end }}

{{- define "rhumb.agentDefaults" -}}
{{- $config := .Values.agent.config -}}
{{ include "rhumb.commonConfig" ($config.agent.region | default "local") }}
gossip:
  key_file: /etc/rhumb/gossip/gossip.key
  {{- if not .Values.zone }}
  links: [{{ include "rhumb.clusterGossip" . | quote }}]
  {{- end }}
  {{- if or (dig "gossip" "links" nil $config) (not .Values.zone) }}
  seeds: ["rhumb-agent-gossip.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:7946"]
  {{- end }}
agent:
  listen: [":8000"]
  {{- if not .Values.zone }}
  region: local
  location: {lat: 0, lon: 0}
  endpoints: [{url: {{ include "rhumb.clusterEndpoint" . | quote }}}]
  {{- end }}
  {{- with .Values.service }}
  discovery: [{type: kubernetes, name: {{ base . | quote }}, namespace: {{ include "rhumb.serviceNamespace" $ | quote }}}]
  {{- end }}
  {{- $fromZero := list }}
  {{- range .Values.autoscaling.targets }}{{ if not .minReplicas }}{{ $fromZero = append $fromZero .model }}{{ end }}{{ end }}
  {{- if and $fromZero (eq .Values.autoscaling.kind "keda") }}
  expected_models: {{ uniq $fromZero | toJson }}
  {{- end }}
  {{- if .Values.expose.loadBalancer.enabled }}
  tls: {cert_file: /etc/rhumb/tls/tls.crt, key_file: /etc/rhumb/tls/tls.key}
  {{- end }}
  {{- if include "rhumb.authenticates" . }}
  auth: {keys_file: /etc/rhumb/keys/keys.yaml, pepper_file: /etc/rhumb/keys/pepper}
  {{- end }}
{{- end }}

{{- define "rhumb.agentConfig" -}}
{{- $config := mergeOverwrite (include "rhumb.agentDefaults" . | fromYaml) (deepCopy .Values.agent.config) -}}
{{- range $config.agent.models }}{{ include "rhumb.restoreOnOff" (list . "resume" "replay") }}{{ end -}}
{{- with $config.agent.probe }}{{ include "rhumb.restoreOnOff" (list . "canary") }}{{ end -}}
{{- toYaml $config -}}
{{- end }}

{{/* Helm reads an unquoted on or off as a boolean. This restores the words. The arguments are a map and its keys. */}}
{{- define "rhumb.restoreOnOff" -}}
{{- $map := first . -}}
{{- range rest . -}}
{{- if kindIs "bool" (get $map .) }}{{ $_ := set $map . (ternary "on" "off" (get $map .)) }}{{ end -}}
{{- end -}}
{{- end }}

{{- define "rhumb.directorDefaults" -}}
{{ include "rhumb.commonConfig" .Values.director.name }}
{{- $ipv6 := empty .Values.zone | ternary .Values.agent.ipv6 (hasPrefix "[" (dig "gossip" "advertise" "" .Values.director.config)) }}
gossip:
  bind: {{ if $ipv6 }}"[::]:7946"{{ else }}0.0.0.0:7946{{ end }}
  key_file: /etc/rhumb/gossip/gossip.key
{{- if .Values.zone }}
zone:
  name: {{ quote .Values.zone }}
{{- else }}
  advertise: {{ include "rhumb.clusterGossip" . | quote }}
# No Service leads to this zone.
zone: {name: rhumb.internal, serial: 1, ns: [{name: ns1, addresses: [127.0.0.1]}]}
{{- end }}
director:
  dns:
    listen: [":5300"]
    {{- if include "rhumb.usesACME" . }}
    update_keys_file: /etc/rhumb/acme/dns.keys
    {{- end }}
  {{- if .Values.zone }}
  redirect:
    listen: [":8443"]
    tls: {cert_file: /etc/rhumb/redirect/tls.crt, key_file: /etc/rhumb/redirect/tls.key}
  {{- end }}
  state_file: /var/lib/rhumb/director.state
  journal: {path: /var/lib/rhumb/director.journal}
{{- end }}

{{- define "rhumb.directorConfig" -}}
{{- mergeOverwrite (include "rhumb.directorDefaults" . | fromYaml) (deepCopy .Values.director.config) | toYaml -}}
{{- end }}

{{/*
A daemon rejects every reload, including that of a renewed certificate, while its file differs in a setting that
needs a restart. These checksums therefore replace the pods when anything changes except the common reloadable
settings.
*/}}
{{- define "rhumb.agentChecksum" -}}
{{- $config := include "rhumb.agentConfig" . | fromYaml -}}
{{- $agent := omit $config.agent "endpoints" "models" "expected_models" "discovery" "auth" "linger" "extra_paths" -}}
{{- list (omit $config "agent" "trusted_proxies") $agent .Values.trustedCAs | toJson | sha256sum -}}
{{- end }}

{{- define "rhumb.directorChecksum" -}}
{{- $config := include "rhumb.directorConfig" . | fromYaml -}}
{{- $director := omit $config.director "geo" "hold" "moves" "rollout" -}}
{{- list (omit $config "director" "zone" "trusted_proxies") $director $config.zone.name .Values.trustedCAs | toJson | sha256sum -}}
{{- end }}
