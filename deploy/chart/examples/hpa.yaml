# Scales on demand, on the pods that the loss of a region would need, and on CPU and GPU utilization.
# It needs the Prometheus Operator, and prometheus-adapter with the rules in deploy/prometheus-adapter.yaml.
monitoring:
  podMonitor: {enabled: true}

autoscaling:
  kind: hpa
  failover: 0.65
  cpu: 80
  gpu: 90
