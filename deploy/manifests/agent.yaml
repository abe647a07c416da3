# Rendered from deploy/chart by make manifests. See README.md before applying it.

apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
---
# The agents' identity in the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
automountServiceAccountToken: false   # pods must opt in
---
# Mounted as a directory so that running agents see changes and apply the reloadable settings.
# gossip.bind and agent.name come from the pod's environment.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
data:
  agent.yaml: |
    admin:
      listen: :8088
      tls:
        cert_file: /etc/rhumb/admin/tls.crt
        key_file: /etc/rhumb/admin/tls.key
      token_file: /etc/rhumb/admin/token
    agent:
      auth:
        keys_file: /etc/rhumb/keys/keys.yaml
        mode: keys
        pepper_file: /etc/rhumb/keys/pepper
      discovery:
      - models:
        - llama
        name: triton-llama
        namespace: inference
        type: kubernetes
      endpoints:
      - addresses:
        - 192.0.2.10
        url: https://eu-west.region.inference.example.com
      limits:
        body: 100MiB
        drain_timeout: 600s
        read_timeout: 600s
        write_timeout: 30s
      linger: 25s
      listen:
      - :8000
      location:
        lat: 53.35
        lon: -6.26
      models:
      - name: llama
      region: eu-west
    fleet:
      ca_file: /etc/rhumb/fleet/fleet.pem
      cert_file: /etc/rhumb/fleet/eu-west.pem
      key_file: /etc/rhumb/fleet/eu-west.key
    gossip:
      key_file: /etc/rhumb/gossip/gossip.key
      seeds:
      - ns1.inference.example.com:7946
      - ns2.inference.example.com:7946
    log:
      format: json
    policy_file: /etc/rhumb/policy/policy.yaml
    trusted_proxies:
    - 10.244.0.0/16
---
# The agents' only permission. They discover pods by watching EndpointSlices.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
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
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: rhumb-agent}
subjects:
  - {kind: ServiceAccount, name: rhumb-agent, namespace: inference}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rhumb-agent
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  replicas: 2
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  minReadySeconds: 10
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
  template:
    metadata:
      labels: {"app.kubernetes.io/name":"rhumb-agent","app.kubernetes.io/part-of":"rhumb"}
    spec:
      serviceAccountName: rhumb-agent
      automountServiceAccountToken: true   # needed for discovery of type kubernetes
      # On SIGTERM the agent announces its shutdown, keeps serving for agent.linger, then waits up
      # to drain_timeout for open streams. No preStop hook is needed.
      terminationGracePeriodSeconds: 660
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532   # grants access to the Secrets and volumes
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
      containers:
        - name: rhumb
          image: registry.example.com/rhumb:VERSION
          args: ["agent", "--config", "/etc/rhumb/config/agent.yaml"]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: RHUMB_GOSSIP_BIND
              value: "$(POD_IP):7946"
            - name: RHUMB_AGENT_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: RHUMB_AGENT_USAGE_FILE
              value: /var/lib/rhumb/usage-$(RHUMB_AGENT_NAME).jsonl
            # Changes to keys and routes survive a container's restart here. A new pod fetches them.
            - name: RHUMB_HOME
              value: /tmp
            - name: GOMEMLIMIT
              value: "1800MiB"
          ports:
            - {name: gateway, containerPort: 8000}
            - {name: admin, containerPort: 8088}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Do not use /v2/health/ready: it fails when the region has no ready pod or is drained,
          # but the agent must stay in the Service to forward requests to other regions.
          readinessProbe:
            httpGet: {path: /readyz, port: admin, scheme: HTTPS}
            initialDelaySeconds: 5
            periodSeconds: 2
            timeoutSeconds: 2
          startupProbe:
            httpGet: {path: "/healthz?live", port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 150
          # With ?live, /healthz fails only if the status loop has stalled. The long timeout spares a pod that lacks CPU time.
          livenessProbe:
            httpGet: {path: "/healthz?live", port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 2
            terminationGracePeriodSeconds: 1   # a frozen process cannot drain
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 256Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/rhumb/config, readOnly: true}
            - {name: policy, mountPath: /etc/rhumb/policy, readOnly: true}
            - {name: fleet, mountPath: /etc/rhumb/fleet, readOnly: true}
            - {name: gossip, mountPath: /etc/rhumb/gossip, readOnly: true}
            - {name: admin, mountPath: /etc/rhumb/admin, readOnly: true}
            - {name: bodies, mountPath: /tmp}
            - {name: usage, mountPath: /var/lib/rhumb}
            - {name: keys, mountPath: /etc/rhumb/keys, readOnly: true}
      volumes:
        # Holds request bodies above 1 MiB, up to 4 GiB in total.
        - name: bodies
          emptyDir: {sizeLimit: 5Gi}
        - name: usage
          emptyDir: {}
        - name: config
          configMap: {name: rhumb-agent}
        - name: fleet
          secret: {secretName: rhumb-region, defaultMode: 0440}
        - name: policy
          configMap: {name: rhumb-policy}
        - name: gossip
          secret: {secretName: rhumb-gossip, defaultMode: 0440}
        - name: admin
          secret: {secretName: rhumb-admin, defaultMode: 0440}
        - name: keys
          secret: {secretName: rhumb-keys, defaultMode: 0440}
