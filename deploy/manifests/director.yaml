# Rendered from deploy/chart by make manifests. See README.md before applying it.

# The director needs no Kubernetes permissions.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rhumb-director
  namespace: inference
  labels: {"app.kubernetes.io/instance":"ns1","app.kubernetes.io/name":"rhumb-director","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
automountServiceAccountToken: false
---
# The zone section must be the same on all directors. The ports are above 1024 so that no
# privilege is needed; the Service has ports 53 and 443.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-ns1
  namespace: inference
  labels: {"app.kubernetes.io/instance":"ns1","app.kubernetes.io/name":"rhumb-director","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
data:
  director.yaml: |
    admin:
      listen: :8088
      tls:
        cert_file: /etc/rhumb/admin/tls.crt
        key_file: /etc/rhumb/admin/tls.key
      token_file: /etc/rhumb/admin/token
    director:
      dns:
        listen:
        - :5300
      journal:
        path: /var/lib/rhumb/director.journal
        size: 512MiB
      redirect:
        listen:
        - :8443
        tls:
          cert_file: /etc/rhumb/redirect/tls.crt
          key_file: /etc/rhumb/redirect/tls.key
      state_file: /var/lib/rhumb/director.state
    fleet:
      ca_file: /etc/rhumb/fleet/fleet.pem
      cert_file: /etc/rhumb/fleet/ns1.pem
      key_file: /etc/rhumb/fleet/ns1.key
    gossip:
      advertise: 192.0.2.1:7946
      bind: 0.0.0.0:7946
      key_file: /etc/rhumb/gossip/gossip.key
      seeds:
      - ns2.inference.example.com:7946
    log:
      format: json
    policy_file: /etc/rhumb/policy/policy.yaml
    zone:
      name: inference.example.com
      ns:
      - addresses:
        - 192.0.2.1
        name: ns1
      - addresses:
        - 198.51.100.1
        name: ns2
      serial: 1
---
# The target of the parent zone's delegation and of gossip. It must have the address or host
# name in gossip.advertise, and serve both UDP and TCP.
apiVersion: v1
kind: Service
metadata:
  name: rhumb-ns1
  namespace: inference
  labels: {"app.kubernetes.io/instance":"ns1","app.kubernetes.io/name":"rhumb-director","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  type: LoadBalancer
  # Preserves source addresses, by which clients and resolvers are located.
  externalTrafficPolicy: Local
  selector: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  ports:
    - {name: dns, port: 53, targetPort: dns}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
    - {name: redirect, port: 443, targetPort: redirect}
    - {name: gossip, port: 7946, targetPort: gossip}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
---
# Exposes the director's admin API inside the cluster only.
apiVersion: v1
kind: Service
metadata:
  name: rhumb-ns1-admin
  namespace: inference
  labels: {"app.kubernetes.io/instance":"ns1","app.kubernetes.io/name":"rhumb-director","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  ports:
    - {name: admin, port: 8088, targetPort: admin}
---
# This name and the claim template yield the claim state-rhumb-ns1-0. Changing either loses the volume.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ns1
  namespace: inference
  labels: {"app.kubernetes.io/instance":"ns1","app.kubernetes.io/name":"rhumb-director","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  serviceName: rhumb-ns1
  replicas: 1   # each director has its own certificate, address and state
  # An ordered StatefulSet never replaces a pod that fails to start, even after a rollback.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  template:
    metadata:
      labels: {"app.kubernetes.io/instance":"ns1","app.kubernetes.io/name":"rhumb-director","app.kubernetes.io/part-of":"rhumb"}
    spec:
      serviceAccountName: rhumb-director
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 30
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532   # grants access to the Secrets and volumes
        seccompProfile: {type: RuntimeDefault}
      # The anti-affinity keeps two pods from using the volume while one StatefulSet replaces another.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/instance: ns1
                app.kubernetes.io/name: rhumb-director
            topologyKey: kubernetes.io/hostname
      containers:
        - name: rhumb
          image: registry.example.com/rhumb:VERSION
          args: ["director", "--config", "/etc/rhumb/config/director.yaml"]
          env:
            # These are for the commands that kubectl exec runs.
            - {name: RHUMB_ADMIN, value: "https://127.0.0.1:8088"}
            - {name: RHUMB_CA_FILE, value: /etc/rhumb/admin/tls.crt}
            - {name: RHUMB_TOKEN_FILE, value: /etc/rhumb/admin/token}
          ports:
            - {name: dns, containerPort: 5300}
            - {name: dns-udp, containerPort: 5300, protocol: UDP}
            - {name: redirect, containerPort: 8443}
            - {name: admin, containerPort: 8088}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Do not use /healthz or /readyz. They fail until a region has joined, and /readyz also
          # while the director is cut off. Agents join through the Service, which routes only to
          # ready pods, so the director would never recover, and if all were cut off none would answer.
          readinessProbe:
            tcpSocket: {port: dns}
            periodSeconds: 2
            timeoutSeconds: 2
          # A director waits for its host name, which a new load balancer can take many minutes to get.
          startupProbe:
            tcpSocket: {port: admin}
            periodSeconds: 2
            failureThreshold: 900
          # With ?live, /healthz fails only if the planning loop has stalled.
          livenessProbe:
            httpGet: {path: "/healthz?live", port: admin, scheme: HTTPS}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            limits:
              memory: 1Gi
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
            - {name: redirect, mountPath: /etc/rhumb/redirect, readOnly: true}
            - {name: state-rhumb, mountPath: /var/lib/rhumb}
      volumes:
        - name: config
          configMap: {name: rhumb-ns1}
        - name: fleet
          secret: {secretName: rhumb-ns1, defaultMode: 0440}
        - name: policy
          configMap: {name: rhumb-policy}
        - name: gossip
          secret: {secretName: rhumb-gossip, defaultMode: 0440}
        - name: admin
          secret: {secretName: rhumb-admin, defaultMode: 0440}
        - name: redirect
          secret: {secretName: rhumb-redirect, defaultMode: 0440}
  # Persists the journal and the last good state, so that a restarted director answers immediately.
  volumeClaimTemplates:
    - metadata:
        name: state-rhumb
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
