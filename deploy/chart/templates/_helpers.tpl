{{/* Templates that act as conditions return "true" or nothing. */}}

{{- define "rhumb.authMode" -}}
{{- (.Values.agent.config.agent.auth | default dict).mode | default "" | toString | lower -}}
{{- end }}

{{- define "rhumb.authenticates" -}}
{{- if ne (include "rhumb.authMode" .) "none" }}true{{ end -}}
{{- end }}

{{- define "rhumb.usesACME" -}}
{{- if and .Values.certManager.enabled .Values.certManager.acme.email }}true{{ end -}}
{{- end }}

{{- define "rhumb.directorSecret" -}}
{{- .Values.secrets.director.name | default (print "rhumb-" .Values.director.name) -}}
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
  {{- $admin := get ($secrets.admin.data | default dict) "token" | default (get ($secrets.cluster.data | default dict) "admin.token") -}}
  {{- $own := or (.Values.agent.config.admin | default dict).read_token_file (.Values.director.config.admin | default dict).read_token_file -}}
  {{- if or $own (not $admin) -}}
    {{- fail "the PodMonitors need a read token; add --set secrets.metrics.data.token=$(openssl rand -hex 32), or set secrets.metrics.name to a Secret with the key token" -}}
  {{- end -}}
  {{- $data = dict "token" (print "rhumb read token " $admin | sha256sum) -}}
{{- end -}}
{{- dict "name" ($given.name | default "rhumb-metrics") "data" $data | toYaml -}}
{{- end }}

{{/* cert-manager gets a Secret of its own, so that it and Helm never write the same one. */}}
{{- define "rhumb.tlsSecret" -}}
{{- .Values.secrets.tls.name }}{{ if .Values.certManager.enabled }}-issued{{ end -}}
{{- end }}

{{/*
The host names that the gateway serves, as a JSON array. With cert-manager they include the region's name, because
Let's Encrypt issues only five certificates a week for one set of names.
*/}}
{{- define "rhumb.hosts" -}}
{{- $zone := .Values.zone -}}
{{- $own := .Values.certManager.enabled | ternary .Values.agent.config.agent.region "*" | default .Values.director.name -}}
{{- $hosts := list $zone (print "*." $zone) (print $own ".region." $zone) (print $own ".route." $zone) -}}
{{- range .Values.agent.config.agent.endpoints -}}
{{- $host := (urlParse .url).hostname -}}
{{- $wildcard := regexReplaceAll "^[^.]+" $host "*" -}}
{{- if not (or (has $wildcard $hosts) (regexMatch "^[0-9.]+$|:" $host)) }}{{ $hosts = append $hosts $host }}{{ end -}}
{{- end -}}
{{- concat (empty $zone | ternary list $hosts) (.Values.expose.hosts | default list) | uniq | toJson -}}
{{- end }}

{{- define "rhumb.image" -}}
image: {{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- with .Values.image.pullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
{{- end }}

{{/* The pod settings of all Rhumb workloads. They meet the restricted Pod Security Standard. */}}
{{- define "rhumb.pod" -}}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- if not .Values.platformAssignsUser }}
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532   # grants access to the Secrets and volumes
  {{- end }}
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "rhumb.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The pod's labels and annotations. The arguments are the root context, the daemon's name and the selector's labels. */}}
{{- define "rhumb.podMetadata" -}}
{{- $root := index . 0 -}}
{{- $daemon := index . 1 -}}
{{- $values := get $root.Values $daemon -}}
{{- $annotations := deepCopy $values.podAnnotations -}}
{{- if $root.Values.restartOnConfigChange -}}
{{- $_ := set $annotations "checksum/config" (include (printf "rhumb.%sChecksum" $daemon) $root) -}}
{{- end -}}
labels:
  {{- merge (index . 2) $values.podLabels | toYaml | nindent 2 }}
{{- with $annotations }}
annotations:
  {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{/* The fields of a LoadBalancer Service's spec that select and restrict its address. */}}
{{- define "rhumb.loadBalancer" -}}
# Preserves source addresses, by which clients and resolvers are located.
externalTrafficPolicy: Local
{{- with .ip }}
loadBalancerIP: {{ quote . }}
{{- end }}
{{- with .class }}
loadBalancerClass: {{ quote . }}
{{- end }}
{{- with .sourceRanges }}
loadBalancerSourceRanges: {{ toJson . }}
{{- end }}
{{- end }}

{{/* Continues a metadata block with the given annotations, if there are any. */}}
{{- define "rhumb.annotations" -}}
{{- with . }}
  annotations:
    {{- toYaml . | nindent 4 }}
{{- end }}
{{- end }}
