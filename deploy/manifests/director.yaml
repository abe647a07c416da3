# A director: the name server ns1 of the zone. Each director has an address, a
# certificate and a state of its own, so that ns2 is this file once more, with its
# own values and best in another cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rhumb-director
  namespace: inference
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-ns1
  namespace: inference
data:
  director.yaml: |
    log:
      format: json

    admin:
      listen: ":8088"
      token_file: /etc/rhumb/admin/token
      tls:
        cert_file: /etc/rhumb/admin/tls.crt
        key_file: /etc/rhumb/admin/tls.key

    # The address is that of the Service below.
    gossip:
      bind: 0.0.0.0:7946
      advertise: 192.0.2.1:7946
      seeds: [ns2.inference.example.com:7946]
      key_file: /etc/rhumb/gossip/gossip.key

    fleet:
      ca_file: /etc/rhumb/fleet/fleet.pem
      cert_file: /etc/rhumb/fleet/ns1.pem
      key_file: /etc/rhumb/fleet/ns1.key

    # The same on all directors.
    zone:
      name: inference.example.com
      serial: 1
      ns:
        - {name: ns1, addresses: [192.0.2.1]}
        - {name: ns2, addresses: [198.51.100.1]}

    director:
      # Above 1024, so that no privilege is needed; the Service has port 53.
      dns:
        listen: [":5300"]
      redirect:
        listen: [":8443"]
        tls:
          cert_file: /etc/rhumb/redirect/tls.crt
          key_file: /etc/rhumb/redirect/tls.key
      state_file: /var/lib/rhumb/director.state
      # What was decided, and from what: rhumb explain --replay and --at read it. It holds the
      # networks of who asked, and takes half of the volume at most.
      journal:
        path: /var/lib/rhumb/director.journal
        size: 512MiB
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rhumb-ns1
  namespace: inference
  labels: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
spec:
  serviceName: rhumb-ns1
  replicas: 1   # one certificate, one address, one state
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  template:
    metadata:
      labels: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
    spec:
      serviceAccountName: rhumb-director
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532   # may read the Secrets and write the state
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: rhumb
          image: ghcr.io/rhumb-lb/rhumb:latest   # yours, built from deploy/Dockerfile
          args: ["director", "--config", "/etc/rhumb/config/director.yaml"]
          ports:
            - {name: dns, containerPort: 5300}
            - {name: dns-udp, containerPort: 5300, protocol: UDP}
            - {name: redirect, containerPort: 8443}
            - {name: admin, containerPort: 8088}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Not /healthz, which fails until the director has heard of a region: agents
          # come to it by the Service's gossip port, which has no pod behind it while
          # the director is not ready. So neither would ever come.
          readinessProbe:
            tcpSocket: {port: dns}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            tcpSocket: {port: dns}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          resources:
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/rhumb/config, readOnly: true}
            - {name: fleet, mountPath: /etc/rhumb/fleet, readOnly: true}
            - {name: gossip, mountPath: /etc/rhumb/gossip, readOnly: true}
            - {name: admin, mountPath: /etc/rhumb/admin, readOnly: true}
            - {name: redirect, mountPath: /etc/rhumb/redirect, readOnly: true}
            - {name: state, mountPath: /var/lib/rhumb}
      volumes:
        - name: config
          configMap: {name: rhumb-ns1}
        - name: fleet
          secret: {secretName: rhumb-ns1, defaultMode: 0440}
        - name: gossip
          secret: {secretName: rhumb-gossip, defaultMode: 0440}
        - name: admin
          secret: {secretName: rhumb-admin, defaultMode: 0440}
        - name: redirect
          secret: {secretName: rhumb-redirect, defaultMode: 0440}
  # The last good state outlives the pod, so that a restart answers at once, and so does the
  # journal.
  volumeClaimTemplates:
    - metadata:
        name: state
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1Gi}
---
# What the parent zone delegates to, and where agents and other directors join.
# The address is 192.0.2.1 in the configuration above: let your cloud give the
# Service a fixed one. DNS is both UDP and TCP, on one address.
apiVersion: v1
kind: Service
metadata:
  name: rhumb-ns1
  namespace: inference
spec:
  type: LoadBalancer
  # The director sees who asks. Behind another node's address all resolvers that
  # send no client subnet would be in one place.
  externalTrafficPolicy: Local
  selector: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  ports:
    - {name: dns, port: 53, targetPort: dns}
    - {name: dns-udp, port: 53, targetPort: dns-udp, protocol: UDP}
    - {name: redirect, port: 443, targetPort: redirect}
    - {name: gossip, port: 7946, targetPort: gossip}
    - {name: gossip-udp, port: 7946, targetPort: gossip-udp, protocol: UDP}
