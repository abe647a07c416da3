# Rendered from deploy/chart by make manifests. See README.md before applying it.

# Periodically requests one token from every model in every region, which tests DNS, TLS and
# authentication. With --metrics, the results go to a Prometheus Pushgateway for
# deploy/alerts/check.yaml. A failed request also shows as a failed Job.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: rhumb-check
  namespace: inference
  labels: {"app.kubernetes.io/instance":"rhumb","app.kubernetes.io/name":"rhumb-check","app.kubernetes.io/part-of":"rhumb","app.kubernetes.io/version":"VERSION"}
spec:
  schedule: "*/5 * * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 60
  successfulJobsHistoryLimit: 1
  failedJobsHistoryLimit: 3
  jobTemplate:
    spec:
      backoffLimit: 0   # report failures instead of retrying
      activeDeadlineSeconds: 280
      template:
        metadata:
          labels: {"app.kubernetes.io/name":"rhumb-check","app.kubernetes.io/part-of":"rhumb"}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 65532
            runAsGroup: 65532
            fsGroup: 65532   # grants access to the Secrets and volumes
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: rhumb
              image: registry.example.com/rhumb:VERSION
              args:
                - check
                - regions
                - inference.example.com
                # The director supplies the list of regions.
                - --admin=https://rhumb-ns1-admin.inference.svc:8088
                - --ca-file=/etc/rhumb/admin/tls.crt
                - --token-file=/etc/rhumb/admin/token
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
                items: [{key: token, path: token}, {key: tls.crt, path: tls.crt}]   # omits the TLS private key
            - name: key
              secret: {secretName: rhumb-check, defaultMode: 0440}
