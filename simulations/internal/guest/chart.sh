# shellcheck shell=bash
# The steps that test the chart and the image under a kubelet.

# The guest has one CPU and no registry.
small_node=(--set "image.pullPolicy=Never,agent.resources.requests.cpu=50m,director.resources.requests.cpu=50m")

has_two_agents() {
  [[ $(kubectl get pods --selector app.kubernetes.io/name=rhumb-agent -o name | wc -l) == 2 ]]
}

# roll_out replaces every pod under load, with the chart of the release.
roll_out() {
  await is_ready
  start_load
  helm upgrade rhumb "$release"/rhumb-*.tgz --reset-then-reuse-values --set image.repository=localhost/rhumb,image.tag= \
    --set agent.podAnnotations.step=rollout,director.podAnnotations.step=rollout
  await has_served $(($(count_served) + 10))
  stop_load
  expect_no_failure
  await has_two_agents
}

rhumb_in_pod() {
  kubectl exec service/rhumb-ns1 -- rhumb "$@"
}

count_restarts() {
  kubectl get pods --selector app.kubernetes.io/name=rhumb-agent -o json | jq '[.items[].status.containerStatuses[].restartCount] | add'
}

# freeze_agent stops the process of one agent, which the kubelet must end.
freeze_agent() {
  local pid
  (($(count_restarts) == 0)) || fail "an agent was restarted without a fault"
  pid=$(in_guest "pgrep --newest --full '^/usr/local/bin/rhumb agent'")
  expect_end_of_freeze "$pid" 30
}

step_chart_cluster() {
  use_namespace cluster
  helm install rhumb "$release"/rhumb-*.tgz "${small_node[@]}" --set image.repository=localhost/rhumb,service=engine
  url=http://$(kubectl get service triton-inference -o jsonpath='{.spec.clusterIP}'):8000
  key=$(rhumb_in_pod keys create alice)
  roll_out
  expect_exact_bill rhumb_in_pod
  freeze_agent
  helm uninstall rhumb >/dev/null
}

step_chart_fleet() {
  local image
  use_namespace inference
  cat "$previous"/rhumb_*_image.tar | import_image
  # The name of the image is that in its archive.
  image=$(tar -xOf "$previous"/rhumb_*_image.tar index.json | jq -r '.manifests[0].annotations["org.opencontainers.image.ref.name"]')
  ./rhumb init --zone "$zone" --deploy helm --image "$image" --model llama,service=engine,port=9000 \
    --region us-east,location=aws/us-east-1,address=198.51.100.10 --director ns1,address=198.51.100.1,region=us-east
  set_clock
  assign_address rhumb-ns1 198.51.100.1 &
  assign_address triton-inference-lb 198.51.100.10 &
  helm install rhumb "$previous"/rhumb-*.tgz "${small_node[@]}" -f fleet/us-east/values.yaml -f fleet/us-east/secrets.yaml
  url=https://198.51.100.10
  key=$(<fleet/keys/api.token)
  roll_out
  [[ $(kubectl get pvc -o name) == persistentvolumeclaim/state-rhumb-ns1-0 ]] || fail "the director has another volume"
  expect_exact_bill rhumb_in_pod --admin=https://127.0.0.1:8088 --ca-file=/etc/rhumb/admin/tls.crt --token-file=/etc/rhumb/admin/token
}
