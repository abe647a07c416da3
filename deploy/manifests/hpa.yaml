# Rendered from deploy/chart by make manifests. See README.md before applying it.

# Scales on the highest of its metrics. Demand is the number of pods that the running and queued
# requests would fill. The adapter's rule returns no value while any agent's demand is unknown,
# which prevents scaling down. With the job in the selector, it returns the other agents' demand,
# which still scales up.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: triton-llama
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: triton-llama
  minReplicas: 2
  maxReplicas: 16
  metrics:
    - type: External
      external:
        metric:
          name: rhumb_scale_demand_pods
          selector:
            matchLabels: {model: llama}
        target: {type: AverageValue, averageValue: 700m}
    - type: External
      external:
        metric:
          name: rhumb_scale_demand_pods
          selector:
            matchLabels: {model: llama, job: rhumb-agent}
        target: {type: AverageValue, averageValue: 700m}
    - type: Resource
      resource:
        name: cpu
        target: {type: Utilization, averageUtilization: 80}
    - type: Pods
      pods:
        metric: {name: nv_gpu_utilization}   # 0 to 1
        target: {type: AverageValue, averageValue: 900m}
  behavior:
    scaleDown:
      policies:
      - periodSeconds: 120
        type: Pods
        value: 1
      selectPolicy: Min
      stabilizationWindowSeconds: 900
    scaleUp:
      policies:
      - periodSeconds: 60
        type: Percent
        value: 100
      - periodSeconds: 60
        type: Pods
        value: 4
      selectPolicy: Max
      stabilizationWindowSeconds: 0
