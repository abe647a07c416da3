{{/*
The daemons' key files have the same paths wherever they come from:
- With certManager.fleetIssuerRef, certificates come from cert-manager, and the random values from secrets.shared.
- Otherwise a fleet has a Secret for each volume, as rhumb init writes them.
- Otherwise all files are in secrets.cluster.
*/}}

{{- define "rhumb.hasIssuer" -}}
{{- if .Values.certManager.fleetIssuerRef }}true{{ end -}}
{{- end }}

{{- define "rhumb.usesClusterSecret" -}}
{{- if not (or .Values.zone (include "rhumb.hasIssuer" .)) }}true{{ end -}}
{{- end }}

{{- define "rhumb.region" -}}
{{- .Values.agent.config.agent.region | default "local" -}}
{{- end }}

{{- define "rhumb.directorSecret" -}}
{{- .Values.secrets.director.name | default (print "rhumb-" .Values.director.name) -}}
{{- end }}

{{/* A zone changes the endpoint in the region's certificate. With another Secret, new agents wait for that certificate instead of failing. */}}
{{- define "rhumb.regionSecret" -}}
{{- .Values.secrets.region.name }}{{ if not .Values.zone }}-alone{{ end -}}
{{- end }}

{{/* cert-manager gets Secrets of its own, so that it and Helm never write the same one. The arguments are the root context and a name. */}}
{{- define "rhumb.issuedSecret" -}}
{{- last . }}{{ if include "rhumb.hasIssuer" (first .) }}-issued{{ end -}}
{{- end }}

{{- define "rhumb.tlsSecret" -}}
{{- .Values.secrets.tls.name }}{{ if .Values.certManager.enabled }}-issued{{ end -}}
{{- end }}

{{/* The items of a volume, as a JSON array. Each argument is KEY or KEY=PATH. */}}
{{- define "rhumb.items" -}}
{{- $items := list -}}
{{- range . }}{{ $items = append $items (dict "key" (splitList "=" . | first) "path" (splitList "=" . | last)) }}{{ end -}}
{{- toJson $items -}}
{{- end }}

{{/* The source of a Secret's volume. The arguments are the Secret's name, and its items unless all are wanted. */}}
{{- define "rhumb.secret" -}}
secret: {secretName: {{ first . }}, defaultMode: 0440{{ with rest . }}, items: {{ include "rhumb.items" . }}{{ end }}}
{{- end }}

{{/* The volume with a member's certificate. The arguments are the root context, its Secret, its name, and its further files in secrets.cluster. */}}
{{- define "rhumb.memberVolume" -}}
{{- $root := first . -}}
{{- $name := index . 2 -}}
- name: fleet
  {{- if include "rhumb.hasIssuer" $root }}
  {{ include "rhumb.secret" (list (include "rhumb.issuedSecret" (slice . 0 2)) "ca.crt" (print "tls.crt=" $name ".pem") (print "tls.key=" $name ".key")) }}
  {{- else if $root.Values.zone }}
  {{ include "rhumb.secret" (slice . 1 2) }}
  {{- else }}
  {{ include "rhumb.secret" (concat (list $root.Values.secrets.cluster.name "fleet.pem" (print $name ".pem") (print $name ".key")) (rest (rest (rest .)))) }}
  {{- end }}
{{- end }}

{{- define "rhumb.keysVolume" -}}
{{- $secrets := .Values.secrets -}}
- name: keys
  {{- if include "rhumb.hasIssuer" . }}
  {{ include "rhumb.secret" (list $secrets.shared.name "pepper") }}
  {{- else if .Values.zone }}
  {{ include "rhumb.secret" (list $secrets.keys.name) }}
  {{- else }}
  {{ include "rhumb.secret" (list $secrets.cluster.name "keys.yaml" "pepper") }}
  {{- end }}
{{- end }}

{{/* The admin token with files of the admin API's certificate from cert-manager. The arguments are the root context and those files. */}}
{{- define "rhumb.issuedAdmin" -}}
{{- $secrets := (first .).Values.secrets -}}
projected:
  defaultMode: 0440
  sources:
    - secret: {name: {{ $secrets.shared.name }}, items: {{ include "rhumb.items" (list "admin.token=token") }}}
    - secret: {name: {{ include "rhumb.issuedSecret" (list (first .) $secrets.admin.name) }}, items: {{ include "rhumb.items" (rest .) }}}
{{- end }}

{{/* The volumes that both daemons have. */}}
{{- define "rhumb.commonVolumes" -}}
{{- $secrets := .Values.secrets -}}
- name: policy
  configMap: {name: rhumb-policy}
{{- if include "rhumb.hasIssuer" . }}
- name: gossip
  {{ include "rhumb.secret" (list $secrets.shared.name "gossip.key") }}
- name: admin
  {{- include "rhumb.issuedAdmin" (list . "tls.crt" "tls.key" "ca.crt") | nindent 2 }}
{{- else if .Values.zone }}
- name: gossip
  {{ include "rhumb.secret" (list $secrets.gossip.name) }}
- name: admin
  {{ include "rhumb.secret" (list $secrets.admin.name) }}
{{- else }}
- name: gossip
  {{ include "rhumb.secret" (list $secrets.cluster.name "gossip.key") }}
- name: admin
  {{ include "rhumb.secret" (list $secrets.cluster.name "admin.token=token" "admin.crt=tls.crt" "admin.key=tls.key") }}
{{- end }}
{{- if .Values.monitoring.podMonitor.enabled }}
- name: metrics
  {{ include "rhumb.secret" (list (include "rhumb.metricsSecret" . | fromYaml).name "token") }}
{{- end }}
{{- end }}

{{/*
secrets.metrics with its defaults, as YAML. The default token is a hash of the admin token, so it is equal in every
rendering, changes with that token, and does not reveal it. It must not displace a read token of the user's own.
*/}}
{{- define "rhumb.metricsSecret" -}}
{{- $secrets := .Values.secrets -}}
{{- $given := $secrets.metrics | default dict -}}
{{- $data := $given.data | default dict -}}
{{- if and .Values.monitoring.podMonitor.enabled (not $given.name) (not $data.token) -}}
  {{- $admin := get ($secrets.admin.data | default dict) "token" | default (get ($secrets.cluster.data | default dict) "admin.token") | default (get ($secrets.shared.data | default dict) "admin.token") -}}
  {{- $own := or (.Values.agent.config.admin | default dict).read_token_file (.Values.director.config.admin | default dict).read_token_file -}}
  {{- if or $own (not $admin) -}}
    {{- fail "the PodMonitors need a read token; add --set secrets.metrics.data.token=$(openssl rand -hex 32), or set secrets.metrics.name to a Secret with the key token" -}}
  {{- end -}}
  {{- $data = dict "token" (print "rhumb read token " $admin | sha256sum) -}}
{{- end -}}
{{- dict "name" ($given.name | default "rhumb-metrics") "data" $data | toYaml -}}
{{- end }}
