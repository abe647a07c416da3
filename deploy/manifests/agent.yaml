# The agent of a region: two of them, so that one can go while the other serves.
# They find the Triton pods by the Service of triton.yaml, whose EndpointSlices they
# watch.
#
# The addresses of gossip are the pods' own: directors must be able to reach them
# on port 7946, UDP and TCP, as pod networks that are routed between clusters
# allow.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rhumb-agent
  namespace: inference
automountServiceAccountToken: false   # only to the pods that ask for it
---
# All that the agents may ask of Kubernetes: where the pods of this namespace's
# Services are. With discovery of type dns they ask nothing: leave out Role and
# RoleBinding then, and give the pods below no token.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rhumb-agent
  namespace: inference
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: rhumb-agent
  namespace: inference
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rhumb-agent}
subjects:
  - {kind: ServiceAccount, name: rhumb-agent, namespace: inference}
---
# Mounted as a folder, so that a change arrives in the running agents; those
# settings that can change without a restart then do.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-agent
  namespace: inference
data:
  agent.yaml: |
    log:
      format: json

    # Prometheus and the kubelet ask from elsewhere, so it has a token and TLS.
    # /healthz needs no token, and the kubelet trusts any certificate.
    admin:
      listen: ":8088"
      token_file: /etc/rhumb/admin/token
      tls:
        cert_file: /etc/rhumb/admin/tls.crt
        key_file: /etc/rhumb/admin/tls.key

    # gossip.bind comes from the environment: the pod's address.
    gossip:
      seeds:
        - ns1.inference.example.com:7946
        - ns2.inference.example.com:7946
      key_file: /etc/rhumb/gossip/gossip.key

    fleet:
      ca_file: /etc/rhumb/fleet/fleet.pem
      cert_file: /etc/rhumb/fleet/eu-west.pem
      key_file: /etc/rhumb/fleet/eu-west.key

    # The pods' network, in which the Ingress controller runs that says who the
    # client is. Without an Ingress: none.
    trusted_proxies: [10.244.0.0/16]

    # agent.name comes from the environment: the pod's name.
    agent:
      region: eu-west
      location: {lat: 53.35, lon: -6.26}
      # Where the Ingress or the load balancer is.
      endpoints:
        - url: https://eu-west.region.inference.example.com
          addresses: [192.0.2.10]
      models:
        - name: llama
          slots: 8
      discovery:
        # The Service's ports are named http, grpc and metrics.
        - type: kubernetes
          name: triton-llama
          namespace: inference
          models: [llama]
        # Or by DNS, which tells of a change within seconds and not of pods that are
        # about to end:
        # - type: dns
        #   name: triton-llama.inference.svc.cluster.local.
        #   http_port: 8000
        #   grpc_port: 8001
        #   metrics_port: 8002
        #   models: [llama]
      listen: [":8000"]
      # Together less than the terminationGracePeriodSeconds below.
      linger: 25s
      limits:
        body: 100MiB
        read_timeout: 600s
        write_timeout: 30s
        drain_timeout: 600s
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {app.kubernetes.io/name: rhumb-agent}
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  # By then a new agent has found and probed the pods and joined the fleet.
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
  template:
    metadata:
      labels: {app.kubernetes.io/name: rhumb-agent}
    spec:
      serviceAccountName: rhumb-agent
      automountServiceAccountToken: true   # for discovery of type kubernetes
      enableServiceLinks: false
      # SIGTERM drains the agent by itself: it says that it stops, serves on for
      # agent.linger, then finishes its streams for up to drain_timeout. A preStop
      # hook would only come before that.
      terminationGracePeriodSeconds: 660
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532   # may read the Secrets
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
      containers:
        - name: rhumb
          image: ghcr.io/rhumb-lb/rhumb:latest   # yours, built from deploy/Dockerfile
          args: ["agent", "--config", "/etc/rhumb/config/agent.yaml"]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: RHUMB_GOSSIP_BIND
              value: "$(POD_IP):7946"   # with IPv6: "[$(POD_IP)]:7946"
            - name: RHUMB_AGENT_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: GOMEMLIMIT
              value: 1800MiB
          ports:
            - {name: gateway, containerPort: 8000}
            - {name: admin, containerPort: 8088}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Not /v2/health/ready, which is the region's: it fails while no pod is
          # ready or an operator drains the region. Requests that come then are sent on
          # to another region; a Service without agents would refuse them. /healthz
          # fails only when this agent stops. An agent finds its pods and its fleet
          # within its first seconds; until then the other one serves.
          readinessProbe:
            httpGet: {path: /healthz, port: admin, scheme: HTTPS}
            initialDelaySeconds: 5
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /v2/health/live, port: gateway}
            initialDelaySeconds: 5
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/rhumb/config, readOnly: true}
            - {name: fleet, mountPath: /etc/rhumb/fleet, readOnly: true}
            - {name: gossip, mountPath: /etc/rhumb/gossip, readOnly: true}
            - {name: admin, mountPath: /etc/rhumb/admin, readOnly: true}
            - {name: bodies, mountPath: /tmp}
      volumes:
        # Request bodies above 1 MiB, up to 4 GiB in total.
        - name: bodies
          emptyDir: {sizeLimit: 5Gi}
        - name: config
          configMap: {name: rhumb-agent}
        - name: fleet
          secret: {secretName: rhumb-region, defaultMode: 0440}
        - name: gossip
          secret: {secretName: rhumb-gossip, defaultMode: 0440}
        - name: admin
          secret: {secretName: rhumb-admin, defaultMode: 0440}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rhumb-agent
  namespace: inference
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
