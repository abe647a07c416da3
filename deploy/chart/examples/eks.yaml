# Amazon EKS with the AWS Load Balancer Controller 2.13 or later. Replace the subnets, the Elastic IP
# allocations and the availability zone. Each Service needs one allocation per subnet, and their
# addresses are those of your regions and directors. For one that has a host, remove the allocations.
expose:
  loadBalancer:
    ip: ""
    class: service.k8s.aws/nlb
    annotations:
      service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
      service.beta.kubernetes.io/aws-load-balancer-subnets: subnet-aaaa,subnet-bbbb
      service.beta.kubernetes.io/aws-load-balancer-eip-allocations: eipalloc-aaaa,eipalloc-bbbb
      service.beta.kubernetes.io/aws-load-balancer-attributes: load_balancing.cross_zone.enabled=true
      # The default of 350 s is shorter than the 600 s that a request may wait for its next token. The
      # nodes' connection tracking timeout must be at least as long.
      service.beta.kubernetes.io/aws-load-balancer-listener-attributes.TCP-443: tcp.idle_timeout.seconds=660
      # IP targets do not see the client's address by default. The other attributes let a stopping
      # agent finish its streams, also after it has closed its port.
      service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: preserve_client_ip.enabled=true,deregistration_delay.timeout_seconds=780,deregistration_delay.connection_termination.enabled=false,target_health_state.unhealthy.connection_termination.enabled=false,target_health_state.unhealthy.draining_interval_seconds=780

agent:
  # A new target can take five minutes to receive traffic, so give helm upgrade --timeout 15m. Instead
  # of waiting, you can label the namespace elbv2.k8s.aws/pod-readiness-gate-inject=enabled.
  minReadySeconds: 300
  # A load balancer can send new connections to a deregistered target for about two minutes.
  config: {agent: {linger: 150s}}
  terminationGracePeriodSeconds: 780

# The load balancer can take three to five minutes to register a director's new pod, which gets no
# query meanwhile. Label the namespace as above, so that helm upgrade --wait includes that time, or run
# rhumb check fleet --wait 10m before you upgrade the next cluster.
director:
  service:
    ip: ""
    class: service.k8s.aws/nlb
    annotations:
      service.beta.kubernetes.io/aws-load-balancer-scheme: internet-facing
      service.beta.kubernetes.io/aws-load-balancer-nlb-target-type: ip
      service.beta.kubernetes.io/aws-load-balancer-subnets: subnet-aaaa
      service.beta.kubernetes.io/aws-load-balancer-eip-allocations: eipalloc-cccc
      # DNS and gossip each use TCP and UDP on one port.
      service.beta.kubernetes.io/aws-load-balancer-enable-tcp-udp-listener: "true"
      service.beta.kubernetes.io/aws-load-balancer-target-group-attributes: preserve_client_ip.enabled=true
  # The load balancer reaches only pods in the zone of its subnet.
  podSpec:
    nodeSelector: {topology.kubernetes.io/zone: us-east-1a}
  # EKS has no default StorageClass. This one needs the EBS CSI driver.
  storage: {className: gp2}
