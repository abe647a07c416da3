# Values for the prometheus-adapter Helm chart. They give the HorizontalPodAutoscaler its metrics.
rules:
  external:
    # The demand of a region is the sum over its agents. A partial sum would understate it, so the
    # query returns nothing while any agent's value is missing, unless the HPA's selector names the job.
    # absent() turns that selector into labels.
    - seriesQuery: rhumb_scale_demand_pods{namespace!=""}
      resources: {overrides: {namespace: {resource: namespace}}}
      metricsQuery: >-
        sum by (model) (
          sum by (namespace, model) (<<.Series>>{<<.LabelMatchers>>})
          and on (namespace, model) (count by (namespace, model) (<<.Series>>{<<.LabelMatchers>>})
            >= on (namespace) group_left () count by (namespace) (up{job="rhumb-agent"})
            or (absent(no_such_series{<<.LabelMatchers>>}) and on (job) up{job="rhumb-agent"}))
        )
    # Needed only with autoscaling.ignoreLow. An HPA always keeps one pod.
    - seriesQuery: rhumb_scale_low_pods{namespace!=""}
      resources: {overrides: {namespace: {resource: namespace}}}
      name: {as: demand_pods_without_low}
      metricsQuery: >-
        sum by (model) (
          sum by (namespace, model) (rhumb_scale_demand_pods{<<.LabelMatchers>>} - <<.Series>>{<<.LabelMatchers>>})
          and on (namespace, model) (count by (namespace, model) (<<.Series>>{<<.LabelMatchers>>})
            >= on (namespace) group_left () count by (namespace) (up{job="rhumb-agent"})
            or (absent(no_such_series{<<.LabelMatchers>>}) and on (job) up{job="rhumb-agent"}))
        )
    # Needed only with autoscaling.failover. Each agent reports the figure of its whole region.
    - seriesQuery: rhumb_scale_failover_pods{namespace!=""}
      resources: {overrides: {namespace: {resource: namespace}}}
      metricsQuery: max by (model) (<<.Series>>{<<.LabelMatchers>>})
  custom:
    # Needed only with autoscaling.gpu.
    - seriesQuery: nv_gpu_utilization{namespace!="",pod!=""}
      resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
      metricsQuery: avg by (<<.GroupBy>>) (<<.Series>>{<<.LabelMatchers>>})
