{{- $scaling := .Values.autoscaling }}
{{- if eq $scaling.kind "hpa" }}
{{- range $scaling.targets }}
{{- $model := .model }}
{{- if not (regexMatch "^[A-Za-z0-9]([\\w.-]{0,61}[A-Za-z0-9])?$" .model) }}
{{- fail (printf "an HPA cannot select the model %q, which is not a valid label value; set autoscaling.kind to keda" .model) }}
{{- end }}
{{- if ne (.namespace | default (include "rhumb.serviceNamespace" $)) $.Release.Namespace }}
{{- fail (printf "an HPA sees only the metrics of its own namespace; install the chart beside %s, or set autoscaling.kind to keda" .deployment) }}
{{- end }}
{{- if not .minReplicas }}{{ fail "an HPA cannot scale to zero; raise minReplicas or set autoscaling.kind to keda" }}{{ end }}
---
# Scales on the highest of its metrics. Demand is the number of pods that the running and queued
# requests would fill. The adapter's rule returns no value while any agent's demand is unknown,
# which prevents scaling down. With the job in the selector, it returns the other agents' demand,
# which still scales up.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: {{ .deployment }}
  namespace: {{ $.Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb") }}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: {{ .deployment }}
  minReplicas: {{ .minReplicas }}
  maxReplicas: {{ .maxReplicas }}
  metrics:
    {{- range list "" ", job: rhumb-agent" }}
    - type: External
      external:
        metric:
          name: {{ if $scaling.ignoreLow }}demand_pods_without_low{{ else }}rhumb_scale_demand_pods{{ end }}
          selector:
            matchLabels: {model: {{ toYaml $model }}{{ . }}}
        target: {type: AverageValue, averageValue: {{ round (mulf $scaling.demand 1000) 0 }}m}
    {{- end }}
    {{- with $scaling.failover }}
    # The pods that this region needs so that the loss of any one region still fits.
    - type: External
      external:
        metric:
          name: rhumb_scale_failover_pods
          selector:
            matchLabels: {model: {{ toYaml $model }}}
        target: {type: AverageValue, averageValue: {{ round (mulf . 1000) 0 }}m}
    {{- end }}
    {{- with $scaling.cpu }}
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: {{ . }}}
    {{- end }}
    {{- with $scaling.gpu }}
    - type: Pods
      pods:
        metric: {name: nv_gpu_utilization}   # 0 to 1
        target: {type: AverageValue, averageValue: {{ mul . 10 }}m}
    {{- end }}
  behavior:
    {{- toYaml $scaling.behavior | nindent 4 }}
{{- end }}
{{- end }}
