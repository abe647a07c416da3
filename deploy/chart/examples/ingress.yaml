# Puts the agents behind ingress-nginx. The region's address must be that of the controller.
expose:
  loadBalancer: {enabled: false}
  ingress: {enabled: true, grpc: true}

agent:
  config:
    # The network of the controller's pods, whose X-Forwarded-For header is trusted.
    trusted_proxies: [10.244.0.0/16]
