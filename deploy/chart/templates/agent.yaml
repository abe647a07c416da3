{{- if .Values.agent.enabled }}
{{- $agent := .Values.agent }}
{{- $namespace := .Release.Namespace }}
{{- $tls := .Values.expose.loadBalancer.enabled }}
{{- $usage := $agent.usage | default dict }}
{{- $config := include "rhumb.agentConfig" . | fromYaml }}
{{- $watched := list }}
{{- $withPools := list }}
{{- range $config.agent.discovery }}
{{- if eq (lower .type) "kubernetes" }}{{ $watched = append $watched (.namespace | default $namespace) | uniq }}{{ end }}
{{- if .inference_pool }}{{ $withPools = append $withPools (.namespace | default $namespace) }}{{ end }}
{{- end }}
# The agents' identity in the cluster.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: rhumb-agent
  namespace: {{ $namespace }}
  {{- include "rhumb.annotations" $agent.serviceAccountAnnotations }}
automountServiceAccountToken: false   # pods must opt in
{{- range $watched }}
{{- /* Releases in different namespaces may watch the same one. */}}
{{- $name := eq . $namespace | ternary "rhumb-agent" (print "rhumb-agent-" $namespace) }}
---
# The agents' only permission. They discover pods by watching EndpointSlices.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  {{- if has . $withPools }}
  # A source with inference_pool watches the pool and its pods instead.
  - apiGroups: [inference.networking.k8s.io]
    resources: [inferencepools]
    verbs: [list, watch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: rhumb-agent, namespace: {{ $namespace }}}
{{- end }}
---
# Mounted as a directory so that running agents see changes and apply the reloadable settings.
# gossip.bind and agent.name come from the pod's environment.
apiVersion: v1
kind: ConfigMap
metadata:
  name: rhumb-agent
  namespace: {{ $namespace }}
data:
  agent.yaml: |
    {{- include "rhumb.agentConfig" . | nindent 4 }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: rhumb-agent
  namespace: {{ $namespace }}
  labels: {app.kubernetes.io/name: rhumb-agent}
spec:
  replicas: {{ $agent.replicas }}
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  minReadySeconds: {{ $agent.minReadySeconds }}
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
  template:
    metadata:
      {{- include "rhumb.podMetadata" (list . "agent" (dict "app.kubernetes.io/name" "rhumb-agent")) | nindent 6 }}
    spec:
      serviceAccountName: rhumb-agent
      automountServiceAccountToken: {{ not (empty $watched) }}   # needed for discovery of type kubernetes
      # On SIGTERM the agent announces its shutdown, keeps serving for agent.linger, then waits up
      # to drain_timeout for open streams. No preStop hook is needed.
      terminationGracePeriodSeconds: {{ $agent.terminationGracePeriodSeconds }}
      {{- include "rhumb.pod" . | nindent 6 }}
      {{- if not (hasKey $agent.podSpec "topologySpreadConstraints") }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: rhumb-agent}
      {{- end }}
      {{- with $agent.podSpec }}{{ toYaml . | nindent 6 }}{{ end }}
      containers:
        - name: rhumb
          {{- include "rhumb.image" . | nindent 10 }}
          args: ["agent", "--config", "/etc/rhumb/config/agent.yaml"]
          env:
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: RHUMB_GOSSIP_BIND
              value: "{{ $agent.ipv6 | ternary "[$(POD_IP)]" "$(POD_IP)" }}:7946"
            - name: RHUMB_AGENT_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            {{- if $usage.enabled }}
            - name: RHUMB_AGENT_USAGE_FILE
              value: /var/lib/rhumb/usage-$(RHUMB_AGENT_NAME).jsonl
            {{- else if not (or ($config.agent.usage | default dict).file (contains "RHUMB_AGENT_USAGE_FILE" (toJson $agent.extraEnv))) }}
            - {name: RHUMB_AGENT_USAGE_FILE, value: "off"}
            {{- end }}
            # Changes to keys and routes survive a container's restart here. A new pod fetches them.
            - name: RHUMB_HOME
              value: /tmp
            - name: GOMEMLIMIT
              value: {{ quote $agent.goMemLimit }}
            {{- if .Values.monitoring.podMonitor.enabled }}
            {{- /* Not in the ConfigMap, which running pods without this volume read too. */}}
            - {name: RHUMB_ADMIN_READ_TOKEN_FILE, value: /etc/rhumb/metrics/token}
            {{- end }}
            {{- if .Values.trustedCAs }}
            - name: SSL_CERT_DIR
              value: /etc/ssl/certs:/etc/rhumb/trust
            {{- end }}
            {{- with $agent.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: gateway, containerPort: 8000}
            - {name: admin, containerPort: 8088}
            - {name: gossip, containerPort: 7946}
            - {name: gossip-udp, containerPort: 7946, protocol: UDP}
          # Do not use /v2/health/ready: it fails when the region has no ready pod or is drained,
          # but the agent must stay in the Service to forward requests to other regions.
          readinessProbe:
            httpGet: {path: {{ $agent.readinessPath }}, port: admin, scheme: HTTPS}
            initialDelaySeconds: 5
            periodSeconds: 2
            timeoutSeconds: 2
          startupProbe:
            httpGet: {path: "/healthz?live", port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 150
          # With ?live, /healthz fails only if the status loop has stalled. The long timeout spares a pod that lacks CPU time.
          livenessProbe:
            httpGet: {path: "/healthz?live", port: admin, scheme: HTTPS}
            periodSeconds: 2
            timeoutSeconds: 10
            failureThreshold: 2
            terminationGracePeriodSeconds: 1   # a frozen process cannot drain
          resources:
            {{- toYaml $agent.resources | nindent 12 }}
          {{- include "rhumb.containerSecurity" . | nindent 10 }}
          volumeMounts:
            - {name: config, mountPath: /etc/rhumb/config, readOnly: true}
            - {name: fleet, mountPath: /etc/rhumb/fleet, readOnly: true}
            - {name: gossip, mountPath: /etc/rhumb/gossip, readOnly: true}
            - {name: admin, mountPath: /etc/rhumb/admin, readOnly: true}
            {{- if .Values.monitoring.podMonitor.enabled }}
            - {name: metrics, mountPath: /etc/rhumb/metrics, readOnly: true}
            {{- end }}
            - {name: bodies, mountPath: /tmp}
            {{- if $usage.enabled }}
            - {name: usage, mountPath: /var/lib/rhumb}
            {{- end }}
            {{- if include "rhumb.authenticates" . }}
            - {name: keys, mountPath: /etc/rhumb/keys, readOnly: true}
            {{- end }}
            {{- if $tls }}
            - {name: tls, mountPath: /etc/rhumb/tls, readOnly: true}
            {{- end }}
            {{- if .Values.trustedCAs }}
            - {name: trust, mountPath: /etc/rhumb/trust, readOnly: true}
            {{- end }}
            {{- with $agent.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        # Holds request bodies above 1 MiB, up to 4 GiB in total.
        - name: bodies
          emptyDir: {sizeLimit: 5Gi}
        {{- if $usage.enabled }}
        - name: usage
          {{- $usage.volume | default (dict "emptyDir" dict) | toYaml | nindent 10 }}
        {{- end }}
        - name: config
          configMap: {name: rhumb-agent}
        - name: fleet
          {{ include "rhumb.secretVolume" (list . .Values.secrets.region.name "fleet.pem" "local.pem" "local.key") }}
        {{- include "rhumb.commonVolumes" . | nindent 8 }}
        {{- if include "rhumb.authenticates" . }}
        - name: keys
          {{ include "rhumb.secretVolume" (list . .Values.secrets.keys.name "keys.yaml" "pepper") }}
        {{- end }}
        {{- if $tls }}
        - name: tls
          secret: {secretName: {{ include "rhumb.tlsSecret" . }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.trustedCAs }}
        - name: trust
          configMap: {name: rhumb-trust}
        {{- end }}
        {{- with $agent.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- if $config.gossip.links }}
---
# With gossip.links, the agents do not meet at the directors, so they find each other by this name.
apiVersion: v1
kind: Service
metadata:
  name: rhumb-agent-gossip
  namespace: {{ $namespace }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: gossip, port: 7946, targetPort: gossip}
{{- end }}
{{- if not .Values.zone }}
---
# The director checks the gateway here. The name is fixed, because it is in the agents' certificate.
apiVersion: v1
kind: Service
metadata:
  name: rhumb-agent
  namespace: {{ $namespace }}
spec:
  selector: {app.kubernetes.io/name: rhumb-agent}
  ports:
    - {name: http, port: 8000, targetPort: gateway}
{{- end }}
{{- if $agent.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: rhumb-agent
  namespace: {{ $namespace }}
spec:
  maxUnavailable: {{ $agent.podDisruptionBudget.maxUnavailable }}
  selector:
    matchLabels: {app.kubernetes.io/name: rhumb-agent}
{{- end }}
{{- end }}
