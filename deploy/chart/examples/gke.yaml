# Google Kubernetes Engine, with the HttpLoadBalancing add-on. Reserve the addresses of your regions and
# directors as regional external IPv4 addresses in the cluster's region.
#
# These are passthrough load balancers, which keep the client's address and do not close idle
# connections. The class cannot be changed once the Service exists.
#
# GKE's controller sets 30 s of connection draining, while a stopping agent has 660 s. A longer stream
# can therefore be cut when its node leaves the load balancer. Drain the region before you replace
# nodes.
expose:
  loadBalancer:
    class: networking.gke.io/l4-regional-external

director:
  # A Service with both TCP and UDP ports needs a cluster created on 1.34.1-gke.2190000 or later.
  service:
    class: networking.gke.io/l4-regional-external
