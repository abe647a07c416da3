package deploy

import (
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// destination is the far end of a connection. Its namespace is empty if it is outside the cluster.
type destination struct {
	namespace, name string
	port            int
	protocol        corev1.Protocol
}

func selected(s *metav1.LabelSelector, set labels.Set) bool {
	selector, err := metav1.LabelSelectorAsSelector(s)
	return err == nil && selector.Matches(set)
}

func (to destination) isPeer(p networkingv1.NetworkPolicyPeer) bool {
	inNamespace := to.namespace == "inference"
	if p.NamespaceSelector != nil {
		inNamespace = to.namespace != "" && selected(p.NamespaceSelector, labels.Set{"kubernetes.io/metadata.name": to.namespace})
	}
	return inNamespace && (p.PodSelector == nil || selected(p.PodSelector, labels.Set{"app.kubernetes.io/name": to.name}))
}

func (to destination) isPort(p networkingv1.NetworkPolicyPort) bool {
	protocol := corev1.ProtocolTCP
	if p.Protocol != nil {
		protocol = *p.Protocol
	}
	return p.Port.IntValue() == to.port && protocol == to.protocol
}

// allows reports whether a policy lets the pods of a workload connect. For a hook, only the policies of earlier hooks exist.
func (all documents) allows(t *testing.T, from string, to destination) bool {
	t.Helper()
	pod := all.pods(t)[from]
	for id, d := range all {
		if d.Kind != "NetworkPolicy" || all[from].isHook() && (!d.isHook() || d.hookWeight() >= all[from].hookWeight()) {
			continue
		}
		policy := as[networkingv1.NetworkPolicy](t, all, id).Spec
		for _, rule := range policy.Egress {
			if selected(&policy.PodSelector, pod.Labels) &&
				(rule.To == nil || slices.ContainsFunc(rule.To, to.isPeer)) && (rule.Ports == nil || slices.ContainsFunc(rule.Ports, to.isPort)) {
				return true
			}
		}
	}
	return false
}

func TestChartWorksWhereEgressIsDenied(t *testing.T) {
	var (
		dns       = destination{"kube-system", "coredns", 53, corev1.ProtocolUDP}
		apiServer = destination{"", "", 6443, corev1.ProtocolTCP}
		gateway   = destination{"", "", 443, corev1.ProtocolTCP}
		gossip    = destination{"", "", 7946, corev1.ProtocolTCP}
		gossipUDP = destination{"", "", 7946, corev1.ProtocolUDP}
		engine    = destination{"models", "vllm", 8001, corev1.ProtocolTCP}
		ownPlain  = destination{"inference", "rhumb-agent", 8000, corev1.ProtocolTCP}
		ownTLS    = destination{"inference", "rhumb-agent", 8443, corev1.ProtocolTCP}
		admin     = destination{"inference", "rhumb-director", 8088, corev1.ProtocolTCP}
		push      = destination{"monitoring", "pushgateway", 9091, corev1.ProtocolTCP}
		database  = destination{"shop", "postgres", 5432, corev1.ProtocolTCP}
	)
	ofFleet := renderAll(t, inFleet("us-east", "--set", "check.enabled=true,check.pushgateway=http://pushgateway.monitoring.svc:9091")...)
	ofCluster := renderAll(t, oneCluster("networkPolicy.egress=true")...)
	for _, c := range []struct {
		all     documents
		from    string
		allowed []destination
		denied  destination
	}{
		{ofFleet, "Deployment/rhumb-agent", []destination{dns, apiServer, gateway, gossip, gossipUDP, engine}, database},
		{ofFleet, "StatefulSet/ns1", []destination{dns, gateway, gossip, gossipUDP, ownTLS}, engine},
		{ofFleet, "CronJob/rhumb-check", []destination{dns, gateway, ownTLS, admin, push}, engine},
		{ofCluster, "StatefulSet/ns1", []destination{dns, ownPlain}, apiServer},
		{ofCluster, "Job/rhumb-keygen", []destination{apiServer}, database},
		{ofCluster, "Job/rhumb-verify-agent", nil, apiServer},
	} {
		for _, to := range append(c.allowed, c.denied) {
			if got := c.all.allows(t, c.from, to); got != (to != c.denied) {
				t.Errorf("%s may connect to %v: %v", c.from, to, got)
			}
		}
	}
}

// An egress rule denies all other connections, and the chart cannot know those of an existing installation.
func TestChartRestrictsEgressOnlyOnRequest(t *testing.T) {
	for id, d := range renderAll(t, oneCluster("networkPolicy.enabled=true")...) {
		if strings.Contains(d.text, "Egress") {
			t.Errorf("%s restricts egress", id)
		}
	}
}
