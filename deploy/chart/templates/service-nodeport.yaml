{{- include "rhumb.expand" . }}
{{- if and .Values.agent.enabled .Values.expose.nodePort.enabled }}
# Exposes the gateway on a port of every node, for development.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Values.expose.clusterIP.name }}-nodeport
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
spec:
  type: NodePort
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: {{ empty .Values.expose.loadBalancer.enabled | ternary "http" "https" }}, port: 8000, targetPort: gateway, nodePort: {{ .Values.expose.nodePort.port }}}
{{- end }}
