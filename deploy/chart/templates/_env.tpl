{{/* The daemons' environment variables, besides extraEnv. The Jobs that verify a configuration get them too. */}}

{{- define "rhumb.agentEnv" -}}
{{- $agent := .Values.agent -}}
- name: POD_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
- name: RHUMB_GOSSIP_BIND
  value: "{{ $agent.ipv6 | ternary "[$(POD_IP)]" "$(POD_IP)" }}:7946"
- name: RHUMB_AGENT_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- if ($agent.usage).enabled }}
- name: RHUMB_AGENT_USAGE_FILE
  value: /var/lib/rhumb/usage-$(RHUMB_AGENT_NAME).jsonl
{{- else if not (or ($agent.config.agent.usage).file (contains "RHUMB_AGENT_USAGE_FILE" (toJson $agent.extraEnv))) }}
- {name: RHUMB_AGENT_USAGE_FILE, value: "off"}
{{- end }}
# Changes to keys and routes survive a container's restart here. A new pod fetches them.
- name: RHUMB_HOME
  value: /tmp
- name: GOMEMLIMIT
  value: {{ quote $agent.goMemLimit }}
{{- include "rhumb.commonEnv" . }}
{{- end }}

{{- define "rhumb.directorEnv" -}}
# These are for the commands that kubectl exec runs.
- {name: RHUMB_ADMIN, value: "https://127.0.0.1:8088"}
- {name: RHUMB_CA_FILE, value: /etc/rhumb/admin/{{ if include "rhumb.hasIssuer" . }}ca{{ else }}tls{{ end }}.crt}
- {name: RHUMB_TOKEN_FILE, value: /etc/rhumb/admin/token}
{{- if include "rhumb.usesClusterSecret" . }}
- {name: RHUMB_OPERATOR, value: /etc/rhumb/fleet/operator}
{{- end }}
{{- include "rhumb.commonEnv" . }}
{{- end }}

{{- define "rhumb.commonEnv" -}}
{{- if .Values.monitoring.podMonitor.enabled }}
{{- /* Not in the ConfigMap, which running pods without this volume read too. */}}
- {name: RHUMB_ADMIN_READ_TOKEN_FILE, value: /etc/rhumb/metrics/token}
{{- end }}
{{- if .Values.trustedCAs }}
- name: SSL_CERT_DIR
  value: /etc/ssl/certs:/etc/rhumb/trust
{{- end }}
{{- end }}
