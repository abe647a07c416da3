{{- include "rhumb.expand" . }}
{{- if and .Values.agent.enabled .Values.expose.clusterIP.enabled }}
# Exposes the gateway inside the cluster. kube-proxy balances connections rather than requests. That
# is sufficient, because every agent balances each request across all pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Values.expose.clusterIP.name }}
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
spec:
  type: ClusterIP
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - name: http
      port: 8000
      targetPort: 8000   # by number, because the port's name changes when the agents gain TLS
      {{- with .Values.expose.clusterIP.appProtocol }}
      appProtocol: {{ quote . }}
      {{- end }}
    {{- if include "rhumb.hasPlainPort" . }}
    - {name: https, port: 443, targetPort: gateway}
    {{- end }}
{{- end }}
