# The keys, teams, prices, routes and names, in the format of rhumb export. Every daemon reloads this file.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-policy
  namespace: {{ .Release.Namespace }}
  labels: {{ include "rhumb.labels" (list . "rhumb") }}
data:
  {{- include "rhumb.policyFile" . | nindent 2 }}
