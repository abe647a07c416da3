# Optional end-to-end check, deployed next to a director. Every five minutes it requests one token
# from every model in every region, exercising DNS, TLS and authentication. Results go to a
# Prometheus Pushgateway for deploy/alerts/check.yaml. Without a Pushgateway, remove --metrics; a
# failed request then shows as a failed Job.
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
      backoffLimit: 0              # report failures instead of retrying
      activeDeadlineSeconds: 280   # ends before the next run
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
            fsGroup: 65532   # grants read access to the Secrets
            seccompProfile: {type: RuntimeDefault}
          containers:
            - name: rhumb
              image: ghcr.io/rhumb-lb/rhumb:latest   # replace with your build of deploy/Dockerfile
              args:
                - check
                - regions
                - inference.example.com
                # The director supplies the list of regions.
                - --admin=https://rhumb-ns1-admin.inference.svc:8088
                - --ca-file=/etc/rhumb/admin/tls.crt
                - --token-file=/etc/rhumb/admin/token
                # A dedicated API key with a low rate limit. Gateways without authentication ignore
                # it.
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
---
# Exposes the director's admin API inside the cluster only.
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
