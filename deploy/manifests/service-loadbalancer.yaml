# Exposes the gateway through a cloud load balancer, for production without an Ingress. The gateway
# terminates TLS. In agent.yaml:
#
#  - set agent.tls to a certificate for the zone's hosts, from a Secret that is
#    mounted like the others, and agent.endpoints to this address;
#  - set scheme: HTTPS on the livenessProbe, or the probe fails and the kubelet
#    restarts the agent;
#  - leave trusted_proxies empty: the source address is the client's own.
#
# The gateway port then requires TLS, so do not combine this with the ClusterIP Service, NodePort
# Service or Ingress, which use plain HTTP.
apiVersion: v1
kind: Service
metadata:
  name: triton-inference-lb
  namespace: inference
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local   # preserves the client's address
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: https, port: 443, targetPort: gateway}
