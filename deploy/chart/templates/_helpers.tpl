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

{{/* Whether the fleet's issuer signs the gateways' certificate too. */}}
{{- define "rhumb.hasPrivateTLS" -}}
{{- with .Values.certManager }}{{ if and .enabled .fleetIssuerRef (not .issuerRef) (not .acme.email) }}true{{ end }}{{ end -}}
{{- end }}

{{/* Whether the agents have a port without TLS beside the one with it. */}}
{{- define "rhumb.hasPlainPort" -}}
{{- if and .Values.expose.loadBalancer.enabled .Values.expose.clusterIP.enabled }}true{{ end -}}
{{- end }}

{{/* The namespaces whose Services the agents follow, as a JSON array. */}}
{{- define "rhumb.watched" -}}
{{- $watched := list -}}
{{- range (include "rhumb.agentConfig" . | fromYaml).agent.discovery -}}
  {{- if eq (lower .type) "kubernetes" }}{{ $watched = append $watched (.namespace | default $.Release.Namespace) }}{{ end -}}
{{- end -}}
{{- uniq $watched | toJson -}}
{{- end }}

{{/* An object's labels, as JSON. The arguments are the root context, the component's name, and optionally a map of further labels. */}}
{{- define "rhumb.labels" -}}
{{- $root := first . -}}
{{- $version := $root.Values.image.tag | default $root.Chart.AppVersion | splitList "@" | first | trunc 63 | trimAll "._-" -}}
{{- $standard := dict
  "app.kubernetes.io/name" (index . 1)
  "app.kubernetes.io/instance" $root.Release.Name
  "app.kubernetes.io/part-of" "rhumb"
  "app.kubernetes.io/version" $version
-}}
{{- merge dict (eq (len .) 3 | ternary (last .) dict | default dict) ($root.Values.commonLabels | default dict) $standard | toJson -}}
{{- end }}

{{/* A pod's labels, as JSON. The arguments are the root context and the pod's own labels, which win. */}}
{{- define "rhumb.podLabels" -}}
{{- merge dict (last .) ((first .).Values.commonLabels | default dict) (dict "app.kubernetes.io/part-of" "rhumb") | toJson -}}
{{- end }}

{{/* The annotations of an object that exists only before an install, an upgrade or a sync. The argument orders such objects. */}}
{{- define "rhumb.hook" -}}
helm.sh/hook: pre-install,pre-upgrade
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
helm.sh/hook-weight: {{ quote . }}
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
{{- $_ := set $annotations "checksum/config" (include "rhumb.checksum" (list $root $daemon)) -}}
{{- end -}}
labels: {{ include "rhumb.podLabels" (list $root (merge (index . 2) $values.podLabels)) }}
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
