{{/*
Fails if a daemon's configuration has a key that is not in config-keys.txt. The arguments are the known keys, the name
of the value, the path so far and the value at that path. Like the daemons, it ignores letter case and takes - for _.
*/}}
{{- define "rhumb.checkKeys" -}}
{{- $known := index . 0 -}}
{{- $name := index . 1 -}}
{{- $path := index . 2 -}}
{{- $value := index . 3 -}}
{{- if kindIs "slice" $value -}}
  {{- range $value }}{{ include "rhumb.checkKeys" (list $known $name $path .) }}{{ end -}}
{{- else if kindIs "map" $value -}}
  {{- range $key, $inner := $value -}}
    {{- $next := print $path "." ($key | lower | replace "-" "_") -}}
    {{- if not (has (trimPrefix "." $next) $known) -}}
      {{- fail (printf "%s%s.%s is not a setting; see docs/reference/config.md, or set checkConfigKeys to false for a newer image" $name $path $key) -}}
    {{- end -}}
    {{- include "rhumb.checkKeys" (list $known $name $next $inner) -}}
  {{- end -}}
{{- end -}}
{{- end }}
