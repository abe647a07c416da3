# The Helm values from which make manifests renders deploy/manifests.
zone: inference.example.com
# A placeholder in a reserved domain, in which no image can be published.
image: {repository: registry.example.com/rhumb, tag: VERSION}
restartOnConfigChange: false
secrets:
  redirect: {name: rhumb-redirect}

agent:
  config:
    gossip:
      seeds: [ns1.inference.example.com:7946, ns2.inference.example.com:7946]
    trusted_proxies: [10.244.0.0/16]
    agent:
      region: eu-west
      location: {lat: 53.35, lon: -6.26}
      endpoints:
        - {url: https://eu-west.region.inference.example.com, addresses: [192.0.2.10]}
      models:
        - {name: llama}
      discovery:
        - {type: kubernetes, name: triton-llama, namespace: inference, models: [llama]}

director:
  enabled: true
  config:
    gossip:
      advertise: 192.0.2.1:7946
      seeds: [ns2.inference.example.com:7946]
    zone:
      serial: 1
      ns:
        - {name: ns1, addresses: [192.0.2.1]}
        - {name: ns2, addresses: [198.51.100.1]}

expose:
  nodePort: {enabled: true}
  ingress: {enabled: true}

autoscaling:
  kind: hpa
  targets:
    - {deployment: triton-llama, model: llama, minReplicas: 2, maxReplicas: 16}
  cpu: 80
  gpu: 90

check: {enabled: true, pushgateway: http://pushgateway.monitoring.svc:9091}
triton: {enabled: true}
