{{- include "rhumb.expand" . }}
{{- if .Values.check.enabled }}
# Periodically requests one token from every model in every region, which tests DNS, TLS and
# authentication. With --metrics, the results go to a Prometheus Pushgateway for
# deploy/alerts/check.yaml. A failed request also shows as a failed Job.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: rhumb-check
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-check") }}
spec:
  schedule: {{ quote .Values.check.schedule }}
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
          labels: {{ include "rhumb.podLabels" (list . (dict "app.kubernetes.io/name" "rhumb-check")) }}
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          {{- include "rhumb.pod" . | nindent 10 }}
          containers:
            - name: rhumb
              {{- include "rhumb.image" . | nindent 14 }}
              args:
                - check
                - regions
                - {{ .Values.zone }}
                # The director supplies the list of regions.
                - --admin=https://rhumb-{{ .Values.director.name }}-admin.{{ .Release.Namespace }}.svc:8088
                - --ca-file=/etc/rhumb/admin/tls.crt
                - --token-file=/etc/rhumb/admin/token
                - --key-file=/etc/rhumb/check/key
                {{- with .Values.check.pushgateway }}
                - --metrics={{ . }}
                {{- end }}
              {{- if or .Values.trustedCAs (include "rhumb.hasPrivateTLS" .) }}
              env:
                - name: SSL_CERT_DIR
                  value: /etc/ssl/certs:/etc/rhumb/trust{{ if include "rhumb.hasPrivateTLS" . }}:/etc/rhumb/admin{{ end }}
              {{- end }}
              resources:
                requests: {cpu: 10m, memory: 32Mi}
                limits: {memory: 128Mi}
              {{- include "rhumb.containerSecurity" . | nindent 14 }}
              volumeMounts:
                - {name: admin, mountPath: /etc/rhumb/admin, readOnly: true}
                - {name: key, mountPath: /etc/rhumb/check, readOnly: true}
                {{- if .Values.trustedCAs }}
                - {name: trust, mountPath: /etc/rhumb/trust, readOnly: true}
                {{- end }}
          volumes:
            - name: admin
              {{- if include "rhumb.hasIssuer" . }}
              {{- include "rhumb.issuedAdmin" (list . "ca.crt=tls.crt") | nindent 14 }}
              {{- else }}
              secret:
                secretName: {{ .Values.secrets.admin.name }}
                defaultMode: 0440
                items: [{key: token, path: token}, {key: tls.crt, path: tls.crt}]   # omits the TLS private key
              {{- end }}
            - name: key
              secret: {secretName: {{ .Values.secrets.check.name }}, defaultMode: 0440}
            {{- if .Values.trustedCAs }}
            - name: trust
              configMap: {name: rhumb-trust}
            {{- end }}
{{- end }}
