{{/*
The values region, regions and directors describe a fleet once for all its clusters. rhumb.expand turns them into this
cluster's own values, which are those that rhumb init writes. A value that the user has set wins. Every template that
reads such values includes it first, and only the first call changes anything.
*/}}
{{- define "rhumb.expand" -}}
{{- if not .Values.expanded -}}
  {{- $_ := set .Values "expanded" true -}}
  {{- include "rhumb.validateFleet" . -}}
  {{- with .Values.region }}{{ include "rhumb.fill" (list $.Values.agent.config (dict "agent" (dict "region" .))) }}{{ end -}}
  {{- if and .Values.regions .Values.agent.enabled }}{{ include "rhumb.fill" (list .Values (include "rhumb.regionValues" . | fromYaml)) }}{{ end -}}
  {{- range $name, $director := .Values.directors -}}
    {{- if and $director.region (eq $director.region $.Values.region) }}{{ $_ := set (set $.Values.director "enabled" true) "name" $name }}{{ end -}}
  {{- end -}}
  {{- if .Values.directors }}{{ include "rhumb.fill" (list .Values (include "rhumb.directorValues" . | fromYaml)) }}{{ end -}}
{{- end -}}
{{- end }}

{{/* Gives the first map the keys of the second that it lacks. Unlike merge, it keeps a false or empty value. */}}
{{- define "rhumb.fill" -}}
{{- $to := first . -}}
{{- range $key, $value := last . -}}
  {{- if not (hasKey $to $key) -}}
    {{- $_ := set $to $key $value -}}
  {{- else if and (kindIs "map" $value) (kindIs "map" (get $to $key)) -}}
    {{- include "rhumb.fill" (list (get $to $key) $value) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The values of the load balancer of an entry of regions or directors. */}}
{{- define "rhumb.published" -}}
{{- if .host -}}
annotations: {external-dns.alpha.kubernetes.io/hostname: {{ quote .host }}}
{{- else -}}
ip: {{ quote .address }}
{{- end -}}
{{- end }}

{{/* A director's host name or address, as it stands before a port. */}}
{{- define "rhumb.directorHost" -}}
{{- .host | default (contains ":" (toString .address) | ternary (printf "[%s]" .address) .address) -}}
{{- end }}

{{/* The directors' gossip addresses, as a JSON array. The arguments are the directors and the name of one to leave out. */}}
{{- define "rhumb.peers" -}}
{{- $peers := list -}}
{{- range omit (first .) (last .) }}{{ $peers = append $peers (print (include "rhumb.directorHost" .) ":7946") }}{{ end -}}
{{- toJson $peers -}}
{{- end }}

{{- define "rhumb.regionValues" -}}
{{- $region := get .Values.regions .Values.region -}}
agent:
  config:
    gossip:
      links: {{ include "rhumb.peers" (list .Values.directors "") }}
    agent:
      location: {{ toJson $region.location }}
      {{- if $region.host }}
      endpoints: [{url: "https://{{ $region.host }}"}]
      {{- else }}
      endpoints: [{url: "https://{{ .Values.region }}.region.{{ .Values.zone }}", addresses: [{{ quote $region.address }}]}]
      {{- end }}
      {{- if $region.draining }}
      draining: true
      {{- end }}
expose:
  loadBalancer:
    enabled: {{ not (or .Values.expose.ingress.enabled .Values.expose.gatewayAPI.enabled) }}
    {{ include "rhumb.published" $region }}
{{- end }}

{{- define "rhumb.directorValues" -}}
{{- $directors := .Values.directors -}}
{{- $name := .Values.director.name -}}
{{- $own := .Values.director.enabled | ternary (get $directors $name) "" -}}
certManager:
  acme:
    nameserver: "{{ include "rhumb.directorHost" ($own | default (keys $directors | sortAlpha | first | get $directors)) }}:53"
{{- with $own }}
director:
  service:
    separate: true
    {{ include "rhumb.published" . }}
  config:
    gossip:
      advertise: "{{ include "rhumb.directorHost" . }}:7946"
      seeds: {{ include "rhumb.peers" (list $directors $name) }}
    zone:
      serial: 1
      ns:
        {{- range $label, $director := $directors }}
        {{- if .host }}
        - {name: {{ quote .host }}}
        {{- else }}
        - {name: {{ quote $label }}, addresses: [{{ quote .address }}]}
        {{- end }}
        {{- end }}
{{- end }}
{{- end }}

{{- define "rhumb.validateFleet" -}}
{{- $values := .Values -}}
{{- /* An entry that a later values file sets to null is removed. */ -}}
{{- range $list := list "regions" "directors" -}}
  {{- range $name, $entry := get $values $list -}}
    {{- if not $entry -}}
      {{- $_ := unset (get $values $list) $name -}}
    {{- else if eq (empty .address) (empty .host) -}}
      {{- fail (printf "set exactly one of %s.%s.address and %[1]s.%[2]s.host" $list $name) -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- if or $values.regions $values.directors -}}
  {{- if not (and $values.zone $values.regions $values.directors) }}{{ fail "a fleet needs all of zone, regions and directors" }}{{ end -}}
  {{- if and $values.agent.enabled (not (hasKey $values.regions $values.region)) -}}
    {{- fail (printf "region is %q; set it to this cluster's entry of regions (%s), or uninstall the release of a removed region" $values.region (keys $values.regions | sortAlpha | join ", ")) -}}
  {{- end -}}
  {{- /* Daemons have no list of regions, so they cannot tell a misspelled one from one that has not reported yet. */ -}}
  {{- $policy := include "rhumb.policyFile" . | fromYaml | values | first | fromYaml -}}
  {{- $names := kindIs "map" $policy.zone | ternary $policy.zone dict -}}
  {{- range $setting, $items := dict "regions" $policy.keys "only" $names.names -}}
    {{- range kindIs "slice" $items | ternary $items list -}}
      {{- $named := get (kindIs "map" . | ternary . dict) $setting -}}
      {{- range kindIs "slice" $named | ternary $named list -}}
        {{- if not (hasKey $values.regions (toString .)) }}{{ fail (printf "a list %q in policy has %v, which is not in regions" $setting .) }}{{ end -}}
      {{- end -}}
    {{- end -}}
  {{- end -}}
  {{- $taken := dict -}}
  {{- range $name, $director := $values.directors -}}
    {{- with $director.region -}}
      {{- if not (hasKey $values.regions .) }}{{ fail (printf "directors.%s.region is %s, which is not in regions" $name .) }}{{ end -}}
      {{- if hasKey $taken . }}{{ fail (printf "the directors %s and %s are both in %s; a cluster runs one director" (get $taken .) $name .) }}{{ end -}}
      {{- $_ := set $taken . $name -}}
    {{- end -}}
  {{- end -}}
{{- end -}}
{{- $configured := dig "agent" "region" $values.region $values.agent.config -}}
{{- if and $values.region (ne $values.region $configured) -}}
  {{- fail (printf "region is %s, but agent.config.agent.region is %s; remove one of them" $values.region $configured) -}}
{{- end -}}
{{- end }}
