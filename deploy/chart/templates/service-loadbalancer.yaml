{{- include "rhumb.expand" . }}
{{- if and .Values.agent.enabled .Values.expose.loadBalancer.enabled }}
# Exposes the gateway through a TCP load balancer. The agents must terminate TLS (agent.tls).
apiVersion: v1
kind: Service
metadata:
  name: {{ .Values.expose.clusterIP.name }}-lb
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list $ "rhumb-agent") }}
  {{- include "rhumb.annotations" .Values.expose.loadBalancer.annotations }}
spec:
  type: LoadBalancer
  {{- include "rhumb.loadBalancer" .Values.expose.loadBalancer | nindent 2 }}
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: https, port: 443, targetPort: gateway}
{{- end }}
