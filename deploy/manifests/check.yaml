# One request for one token to each region for each of its models, every five minutes, the
# whole way that clients go: name, connection, TLS, key. It is for where a director runs, and
# nothing else needs it. The results go to Prometheus' Pushgateway, by which the rules in
# deploy/alerts/check.yaml alarm; without one take --metrics out, and a request that fails shows
# as a failed Job.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: rhumb-check
  namespace: inference
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 60
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 0              # a request that fails is a result
      activeDeadlineSeconds: 280   # less than the time to the next
      template:
        metadata:
          labels: {app.kubernetes.io/name: rhumb-check}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532   # may read the Secrets
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: rhumb
              image: ghcr.io/rhumb-lb/rhumb:latest   # yours, built from deploy/Dockerfile
              args:
                - check
                - regions
                - inference.example.com
                # Which regions there are the director says.
                - --admin=https://rhumb-ns1-admin.inference.svc:8088
                - --ca-file=/etc/rhumb/admin/tls.crt
                - --token-file=/etc/rhumb/admin/token
                # An API key of its own, with a small rate: gateways that want none ignore it.
                - --key-file=/etc/rhumb/check/key
                - --metrics=http://pushgateway.monitoring.svc:9091
              resources:
                requests: {cpu: 10m, memory: 32Mi}
                limits: {memory: 128Mi}
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: {drop: [ALL]}
              volumeMounts:
                - {name: admin, mountPath: /etc/rhumb/admin, readOnly: true}
                - {name: key, mountPath: /etc/rhumb/check, readOnly: true}
          volumes:
            - name: admin
              secret:
                secretName: rhumb-admin
                defaultMode: 0440
                items: [{key: token, path: token}, {key: tls.crt, path: tls.crt}]   # not the director's own key
            - name: key
              secret: {secretName: rhumb-check, defaultMode: 0440}
---
# The director's admin API, within the cluster alone.
apiVersion: v1
kind: Service
metadata:
  name: rhumb-ns1-admin
  namespace: inference
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: rhumb-director, app.kubernetes.io/instance: ns1}
  ports:
    - {name: admin, port: 8088, targetPort: admin}
