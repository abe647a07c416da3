# shellcheck shell=bash
# A Kubernetes cluster whose control plane runs beside the guest, and whose only node is the guest.

export KUBECONFIG=$HOME/admin.conf
PATH=$PATH:$tools/etcd/bin:$tools/kube-apiserver/bin

kubectl() {
  "$tools/kubectl/bin/kubectl" --namespace "$namespace" "$@"
}

helm() {
  "$tools/helm/bin/helm" --namespace "$namespace" "$@" --wait --timeout 10m
}

start_control_plane() {
  local token
  token=$(openssl rand -hex 16)
  echo "$token,admin,1,system:masters" >tokens.csv
  openssl genrsa -out accounts.key 2048
  create_certificate api "IP:$host,IP:10.96.0.1"
  kubectl config set-cluster guest --server "https://$host:6443" --certificate-authority api.crt --embed-certs
  kubectl config set-credentials admin --token "$token"
  kubectl config set-context guest --cluster guest --user admin
  kubectl config use-context guest
  start etcd etcd --data-dir etcd
  start apiserver kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$host" --bind-address "$host" \
    --tls-cert-file api.crt --tls-private-key-file api.key --service-cluster-ip-range 10.96.0.0/16 \
    --authorization-mode RBAC --token-auth-file tokens.csv --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key \
    --kubelet-preferred-address-types InternalIP --feature-gates SizeBasedListCostEstimate=false
  await kubectl get --raw /readyz
  start controllers kube-controller-manager --kubeconfig admin.conf --secure-port 0 --leader-elect=false \
    --root-ca-file api.crt --node-monitor-grace-period 10m --flex-volume-plugin-dir "$PWD/plugins"
  start scheduler kube-scheduler --kubeconfig admin.conf --secure-port 0 --leader-elect=false
  start proxy "$tools/kubectl/bin/kubectl" proxy
  start dns "$python" "$scripts/cluster_dns.py" "$host"
}

# pause_image prints an image archive that runs BusyBox's sleep.
pause_image() {
  tar -C "$disk" -cf layer.tar busybox
  jq -n --arg id "sha256:$(sha256sum <layer.tar | cut -d' ' -f1)" '{architecture: "amd64", os: "linux",
    config: {Entrypoint: ["/busybox", "sleep", "99999"]}, rootfs: {type: "layers", diff_ids: [$id]}}' >config.json
  echo '[{"Config": "config.json", "RepoTags": ["localhost/pause:1"], "Layers": ["layer.tar"]}]' >manifest.json
  tar -c manifest.json config.json layer.tar
}

import_image() {
  in_guest sudo ctr --namespace k8s.io images import -
}

start_node() {
  ip route add 10.96.0.0/16 via "$guest"
  ip route add 10.244.0.0/24 via "$guest"
  ip route add 198.51.100.0/24 via "$guest"
  tar -c admin.conf api.{crt,key} -C "$scripts/node" . | in_guest 'sudo mkdir /etc/node && sudo tar -x -C /etc/node'
  in_guest sudo sh -e <<END
modprobe nf_conntrack
sysctl -q net.ipv4.ip_forward=1
cp /etc/node/containerd.toml /etc/containerd/config.toml
systemctl start containerd
END
  pause_image | import_image
  cat "$release"/rhumb_*_image.tar | import_image
  set_clock
  in_guest sudo sh -e <<END
systemd-run -u kubelet kubelet --config /etc/node/kubelet.yaml --kubeconfig /etc/node/admin.conf --node-ip $guest --housekeeping-interval 60s
systemd-run -u kube-proxy kube-proxy --kubeconfig /etc/node/admin.conf --cluster-cidr 10.244.0.0/24 --iptables-sync-period 10m
END
  await kubectl wait --for condition=Ready node/guest
}

# use_namespace NAME creates a namespace with a volume and the engine's Service, and starts the cluster if necessary.
use_namespace() {
  namespace=$1
  if [[ ! -e admin.conf ]]; then
    remove_services
    start_control_plane
    start_node
  fi
  in_guest sudo mkdir "/srv/$namespace"
  # The kubelet applies fsGroup to a local volume, as to a cloud's disk.
  kubectl apply -f - <<END
---
{apiVersion: v1, kind: Namespace, metadata: {name: $namespace, labels: {pod-security.kubernetes.io/enforce: restricted}}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: $namespace}, spec: {
  capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], local: {path: /srv/$namespace},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: engine}, spec: {ports: [{name: http-llama, port: 9000}]}}
---
{apiVersion: discovery.k8s.io/v1, kind: EndpointSlice, metadata: {name: engine, labels: {kubernetes.io/service-name: engine}},
  addressType: IPv4, ports: [{name: http-llama, port: 9000}], endpoints: [{addresses: [$host]}]}
END
}

# assign_address SERVICE ADDRESS stands in for a cloud's load balancer.
assign_address() {
  await kubectl patch service "$1" --subresource status -p "{\"status\": {\"loadBalancer\": {\"ingress\": [{\"ip\": \"$2\"}]}}}"
}
