//go:build linux

package kube

import (
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/fields"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
)

// cluster is a Kubernetes cluster with one node. The node is a network namespace in which etcd, the API server,
// the controller manager and kube-proxy run. It routes for its pods and hides their addresses from other clusters by NAT.
type cluster struct {
	t    *testing.T
	name string // of the region, the kubeconfig context and the node's network namespace
	// The node's link to the test has the address node at its end and gateway at the test's end.
	node, gateway string
	podPrefix     string // the first three bytes of the pods' addresses
	token         string // an administrator's
	api           *rest.RESTClient

	pods, services, secrets, configMaps cache.Store
	running                             sync.Map                 // the latest *pod of each NAMESPACE/NAME
	firewall                            atomic.Pointer[firewall] // nil unless NetworkPolicies are enforced
	podsStarted                         atomic.Int32
	kubelet                             sync.WaitGroup
	stopKubelet                         context.CancelFunc // kills all pods
}

// restricted makes restricted Pod Security the default of every namespace.
const restricted = `
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
  - name: PodSecurity
    configuration:
      apiVersion: pod-security.admission.config.k8s.io/v1
      kind: PodSecurityConfiguration
      defaults: {enforce: restricted, warn: restricted}
`

// startClusters starts one cluster for each name and adds a context of that name to the default kubeconfig.
func startClusters(t *testing.T, names []string) []*cluster {
	clusters := startAPIServers(t, names)
	for _, c := range clusters {
		c.startControllers()
		c.startKubelet()
		c.serveDNS()
		t.Cleanup(func() {
			// The last state of the cluster helps to explain a failure.
			_, _ = runScript(context.Background(), `kubectl --context $1 -n inference get all,events -o wide --request-timeout 20s > logs/$1.objects.log`, c.name)
		})
	}
	return clusters
}

// startAPIServers is like startClusters, but runs no controllers and no pods.
func startAPIServers(t *testing.T, names []string) []*cluster {
	writeFile(t, "admission.yaml", restricted)
	var clusters []*cluster
	for i, name := range names {
		c := &cluster{
			t: t, name: name, token: rand.Text(), podPrefix: fmt.Sprintf("10.244.%d", i+1),
			node: fmt.Sprintf("172.16.%d.2", i+1), gateway: fmt.Sprintf("172.16.%d.1", i+1),
		}
		c.createNode()
		c.startAPIServer()
		clusters = append(clusters, c)
	}
	for _, c := range clusters {
		c.addContext()
	}
	return clusters
}

func (c *cluster) createNode() {
	sh(c.t, `name=$1 node=$2 gateway=$3 pods=$4.0/24
		ip netns add $name
		ip link add $name up type veth peer name uplink netns $name
		ip address add $gateway/24 dev $name
		nsenter --net=/run/netns/$name sh -ec "
			ip link set lo up
			ip link set uplink up
			ip address add $node/24 dev uplink
			ip route add default via $gateway
			echo 1 > /proc/sys/net/ipv4/ip_forward
			iptables -t nat -A POSTROUTING -s $pods -o uplink -j MASQUERADE"
		ip route add $pods via $node table 100`, c.name, c.node, c.gateway, c.podPrefix)
}

func (c *cluster) startOnNode(program string, args ...string) {
	startDaemon(c.t, c.name+"."+program, "nsenter", append([]string{"--net=/run/netns/" + c.name, program}, args...)...)
}

func (c *cluster) path(name string) string { return filepath.Join("clusters", c.name, name) }
func (c *cluster) url() string             { return "https://" + net.JoinHostPort(c.node, "6443") }
func (c *cluster) caFile() string          { return c.path("apiserver.crt") }

func (c *cluster) startAPIServer() {
	writeFile(c.t, c.path("tokens.csv"), c.token+",admin,admin,system:masters\n")
	c.startOnNode("etcd", "--data-dir="+c.path("etcd"))
	key := c.path("accounts.key")
	sh(c.t, `openssl ecparam -name prime256v1 -genkey -noout -out "$1"`, key)
	c.startOnNode("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379", "--advertise-address="+c.node,
		"--cert-dir="+c.path(""), "--service-cluster-ip-range=10.96.0.0/16", "--admission-control-config-file=admission.yaml",
		"--authorization-mode=RBAC", "--token-auth-file="+c.path("tokens.csv"),
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file="+key, "--service-account-signing-key-file="+key,
		"--feature-gates=SizeBasedListCostEstimate=false", // this etcd is too old for it
		// The stand-ins for the kubelet and the metrics adapter listen at the test's end of the node's link.
		"--kubelet-preferred-address-types=ExternalIP", "--enable-aggregator-routing")
}

// addContext waits for the API server, and adds it to the default kubeconfig.
func (c *cluster) addContext() {
	awaitScript(c.t, 5*time.Minute, `curl -fsS --cacert $1 $2/readyz`, c.caFile(), c.url())
	sh(c.t, `kubectl config set-cluster $1 --server $2 --certificate-authority $3 --embed-certs
		kubectl config set-credentials $1 --token $4
		kubectl config set-context $1 --cluster $1 --user $1
		kubectl --context $1 config view --minify --raw > $5`, c.name, c.url(), c.caFile(), c.token, c.path("kubeconfig"))
}

func (c *cluster) startControllers() {
	kubeconfig := "--kubeconfig=" + c.path("kubeconfig")
	c.startOnNode("kube-controller-manager", kubeconfig, "--secure-port=0", "--leader-elect=false", "--root-ca-file="+c.caFile(),
		// The node sends no heartbeats, so the node lifecycle controller would evict its pods.
		"--controllers=*,-node-lifecycle-controller", "--flex-volume-plugin-dir="+c.path("plugins"),
		"--horizontal-pod-autoscaler-sync-period=5s")
	// The zeros keep kube-proxy from changing kernel settings that are shared with the host.
	c.startOnNode("kube-proxy", kubeconfig, "--hostname-override=node", "--proxy-mode=iptables", "--oom-score-adj=0",
		"--cluster-cidr="+c.podPrefix+".0/24", "--conntrack-max-per-core=0",
		"--conntrack-tcp-timeout-established=0", "--conntrack-tcp-timeout-close-wait=0")

	scheme := runtime.NewScheme()
	check(c.t, corev1.AddToScheme(scheme))
	var err error
	c.api, err = rest.RESTClientFor(&rest.Config{
		Host: c.url(), APIPath: "/api", BearerToken: c.token, QPS: -1,
		TLSClientConfig: rest.TLSClientConfig{CAFile: c.caFile()},
		ContentConfig: rest.ContentConfig{
			GroupVersion: &corev1.SchemeGroupVersion, NegotiatedSerializer: serializer.NewCodecFactory(scheme).WithoutConversion(),
		},
	})
	check(c.t, err)
}

// watch keeps a copy of all objects of a resource until ctx is canceled, and calls handler for each change.
func (c *cluster) watch(ctx context.Context, resource string, kind runtime.Object, handler cache.ResourceEventHandlerFuncs) (cache.Store, func()) {
	store, informer := cache.NewInformerWithOptions(cache.InformerOptions{
		ListerWatcher: cache.NewListWatchFromClient(c.api, resource, "", fields.Everything()), ObjectType: kind, Handler: handler,
	})
	return store, func() { informer.RunWithContext(ctx) }
}

// patchStatus merges status, which is JSON, into the status of an object.
func (c *cluster) patchStatus(ctx context.Context, resource, namespace, name, status string) error {
	return c.api.Patch(types.MergePatchType).Namespace(namespace).Resource(resource).Name(name).SubResource("status").
		Body([]byte(`{"status":` + status + `}`)).Do(ctx).Error()
}

var addressesAssigned atomic.Int32

// provideLoadBalancer stands in for a cloud: it routes the address that a Service requests, or else a new one, to the node,
// where kube-proxy takes over. It also stands in for external-dns.
func (c *cluster) provideLoadBalancer(ctx context.Context, s *corev1.Service) error {
	if s.Spec.Type != corev1.ServiceTypeLoadBalancer || len(s.Status.LoadBalancer.Ingress) > 0 {
		return nil
	}
	address := s.Spec.LoadBalancerIP
	if host := s.Annotations["external-dns.alpha.kubernetes.io/hostname"]; address == "" && host != "" {
		address = fmt.Sprint("203.0.113.", 100+addressesAssigned.Add(1))
		defer published.Store(host, address)
	}
	if _, err := runScript(ctx, `ip route replace "$1" via $2`, address, c.node); err != nil {
		return fmt.Errorf("route the loadBalancerIP of Service %s: %w", s.Name, err)
	}
	return c.patchStatus(ctx, "services", s.Namespace, s.Name, fmt.Sprintf(`{"loadBalancer":{"ingress":[{"ip":%q}]}}`, address))
}

// serveTLS serves handler at an address that the API server can reach, and returns the port.
func (c *cluster) serveTLS(handler http.Handler) string {
	listener, err := net.Listen("tcp", net.JoinHostPort(c.gateway, "0"))
	check(c.t, err)
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.StartTLS()
	c.t.Cleanup(server.Close)
	return strconv.Itoa(listener.Addr().(*net.TCPAddr).Port)
}

// create creates the objects of a manifest.
func (c *cluster) create(t *testing.T, manifest string) {
	t.Helper()
	sh(t, `kubectl --context $1 create --validate=false -f - <<< "$2"`, c.name, manifest)
}

// defineResources defines custom resources, given as KIND.GROUP/VERSION, that accept any fields.
func (c *cluster) defineResources(t *testing.T, kinds ...string) {
	for _, kind := range kinds {
		kind, group, _ := strings.Cut(kind, ".")
		group, version, _ := strings.Cut(group, "/")
		c.create(t, fmt.Sprintf(`{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
			metadata: {name: %[1]ss.%[2]s, annotations: {api-approved.kubernetes.io: unapproved}},
			spec: {group: %[2]s, scope: Namespaced, names: {plural: %[1]ss, kind: %[3]s}, versions: [{name: %[4]s, served: true,
				storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]}}`,
			strings.ToLower(kind), group, kind, version))
	}
	sh(t, `kubectl --context $1 wait --for condition=Established crd --all`, c.name)
}

// disconnect simulates the loss of the whole region: its pods die, and packets sent to them get no response.
func (c *cluster) disconnect(t *testing.T) {
	sh(t, `nsenter --net=/run/netns/$1 iptables -t raw -A PREROUTING -i uplink ! -d $2 -j DROP`, c.name, c.node)
	c.stopKubelet()
}
