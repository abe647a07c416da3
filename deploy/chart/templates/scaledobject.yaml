{{- define "rhumb.prometheusTrigger" -}}
- type: prometheus
  {{- with .keda.authenticationRef }}
  authenticationRef: {{ toJson . }}
  {{- end }}
  metadata:
    serverAddress: {{ quote .keda.prometheus }}
    query: {{ quote .query }}
    threshold: {{ quote .threshold }}
{{- end }}

{{- $scaling := .Values.autoscaling }}
{{- $namespace := .Release.Namespace }}
{{- if eq $scaling.kind "keda" }}
{{- range $scaling.targets }}
{{- $targetNamespace := .namespace | default (include "rhumb.serviceNamespace" $) }}
{{- $demand := printf "rhumb_scale_demand_pods{namespace=%q,model=%q}" $namespace .model }}
{{- $pods := printf "sum(%s)" $demand }}
{{- if $scaling.ignoreLow }}
{{- /* Any demand keeps one pod. */}}
{{- $low := printf "(sum(rhumb_scale_low_pods{namespace=%q,model=%q}) or vector(0))" $namespace .model }}
{{- $pods = printf "(%s - %s > %v or clamp_max(%s, %v))" $pods $low (divf $scaling.demand 2) $pods (divf $scaling.demand 2) }}
{{- end }}
{{- $query := printf "%s and on () (count(%s) >= count(up{job=\"rhumb-agent\",namespace=%q}))" $pods $demand $namespace }}
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: {{ .deployment }}
  namespace: {{ $targetNamespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  scaleTargetRef: {name: {{ .deployment }}}
  minReplicaCount: {{ .minReplicas }}
  maxReplicaCount: {{ .maxReplicas }}
  # The step from one pod to zero waits as long as every other step down.
  cooldownPeriod: {{ dig "scaleDown" "stabilizationWindowSeconds" 300 $scaling.behavior }}
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        {{- toYaml $scaling.behavior | nindent 8 }}
  triggers:
    {{- include "rhumb.prometheusTrigger" (dict "keda" $scaling.keda "query" $query "threshold" $scaling.demand) | nindent 4 }}
        # The query is empty while any agent's demand is unknown. That must not count as zero.
        ignoreNullValues: "false"
    # The demand of the agents that do report still scales up, also from zero.
    {{- include "rhumb.prometheusTrigger" (dict "keda" $scaling.keda "query" $pods "threshold" $scaling.demand) | nindent 4 }}
    {{- if $scaling.failover }}
    {{- $query = printf "max(rhumb_scale_failover_pods{namespace=%q,model=%q})" $namespace .model }}
    {{- include "rhumb.prometheusTrigger" (dict "keda" $scaling.keda "query" $query "threshold" $scaling.failover) | nindent 4 }}
        # The query is empty while no director is reachable. That must not count as zero.
        ignoreNullValues: "false"
    {{- end }}
    {{- if $scaling.gpu }}
    {{- $query = printf "sum(avg by (pod) (nv_gpu_utilization{namespace=%q,pod=~\"%s-[^-]+-[^-]+\"}))" $targetNamespace .deployment }}
    {{- include "rhumb.prometheusTrigger" (dict "keda" $scaling.keda "query" $query "threshold" (divf $scaling.gpu 100)) | nindent 4 }}
    {{- end }}
    {{- with $scaling.cpu }}
    - type: cpu
      metricType: Utilization
      metadata: {value: {{ quote . }}}
    {{- end }}
{{- end }}
{{- end }}
