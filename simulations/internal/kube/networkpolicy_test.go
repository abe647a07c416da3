//go:build linux

package kube

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// firewall stands in for a network plugin. It enforces NetworkPolicies on the node, after kube-proxy has translated a
// Service's address. It knows no labels of a namespace but its name.
type firewall struct {
	cluster *cluster

	mu    sync.Mutex
	pods  []*pod // including deleted ones, whose addresses are not reused
	rules string
}

// enforcePolicies must be called before the first pod starts.
func (c *cluster) enforcePolicies() {
	// The kubelet's probes come from the test's end of the link, and policies do not apply to them.
	sh(c.t, `nsenter --net=/run/netns/$1 iptables-restore --noflush <<-END
		*mangle
		:EGRESS -
		:INGRESS -
		-A FORWARD -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
		-A FORWARD -s $2 -m conntrack ! --ctstate DNAT -j ACCEPT
		-A FORWARD -j EGRESS
		-A FORWARD -j INGRESS
		-A INPUT -m conntrack --ctstate NEW -j EGRESS
		COMMIT
		END`, c.name, c.gateway)
	f := &firewall{cluster: c}
	c.firewall.Store(f)
	c.reconcile("network policies", func(ctx context.Context) error { return f.update(ctx) })
}

// update adds pods, and applies the current policies.
func (f *firewall) update(ctx context.Context, added ...*pod) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pods = append(f.pods, added...)
	var policies networkingv1.NetworkPolicyList
	if err := f.cluster.get(ctx, "/apis/networking.k8s.io/v1/networkpolicies", &policies); err != nil {
		return err
	}
	rules := "*mangle\n:EGRESS -\n:INGRESS -\n"
	for _, p := range f.pods {
		rules += f.rulesOf(p, policies.Items, networkingv1.PolicyTypeIngress) + f.rulesOf(p, policies.Items, networkingv1.PolicyTypeEgress)
	}
	if rules == f.rules {
		return nil
	}
	f.rules = rules
	_, err := runScript(ctx, `nsenter --net=/run/netns/$1 iptables-restore --wait --noflush <<< "$2"`, f.cluster.name, rules+"COMMIT")
	return err
}

// rulesOf returns the rules for one direction of a pod's connections. It has none unless a policy selects the pod.
func (f *firewall) rulesOf(p *pod, policies []networkingv1.NetworkPolicy, direction networkingv1.PolicyType) string {
	own, other := "-A INGRESS -d "+p.addr, " -s "
	if direction == networkingv1.PolicyTypeEgress {
		own, other = "-A EGRESS -s "+p.addr, " -d "
	}
	var rules strings.Builder
	allow := func(peers []networkingv1.NetworkPolicyPeer, ports []networkingv1.NetworkPolicyPort) {
		for _, peer := range f.addresses(p.Namespace, peers) {
			for _, port := range p.portMatches(ports) {
				rules.WriteString(own + other + peer + port + " -j RETURN\n")
			}
		}
	}
	isolated := false
	for _, policy := range policies {
		if policy.Namespace != p.Namespace || !selects(&policy.Spec.PodSelector, p.Labels) || !slices.Contains(policy.Spec.PolicyTypes, direction) {
			continue
		}
		isolated = true
		if direction == networkingv1.PolicyTypeEgress {
			for _, rule := range policy.Spec.Egress {
				allow(rule.To, rule.Ports)
			}
			continue
		}
		for _, rule := range policy.Spec.Ingress {
			allow(rule.From, rule.Ports)
		}
	}
	if isolated {
		rules.WriteString(own + " -j DROP\n")
	}
	return rules.String()
}

// addresses returns those of the pods that a rule in a namespace names. A rule without peers names every address.
func (f *firewall) addresses(namespace string, peers []networkingv1.NetworkPolicyPeer) (all []string) {
	if len(peers) == 0 {
		return []string{"0.0.0.0/0"}
	}
	for _, p := range f.pods {
		if slices.ContainsFunc(peers, func(peer networkingv1.NetworkPolicyPeer) bool {
			inNamespace := p.Namespace == namespace
			if peer.NamespaceSelector != nil {
				inNamespace = selects(peer.NamespaceSelector, labels.Set{corev1.LabelMetadataName: p.Namespace})
			}
			return peer.IPBlock == nil && inNamespace && (peer.PodSelector == nil || selects(peer.PodSelector, p.Labels))
		}) {
			all = append(all, p.addr)
		}
	}
	return all
}

func selects(selector *metav1.LabelSelector, set labels.Set) bool {
	s, err := metav1.LabelSelectorAsSelector(selector)
	return err == nil && s.Matches(set)
}

// portMatches returns the options of iptables for a rule's ports. A name must be that of one of p's own ports.
func (p *pod) portMatches(ports []networkingv1.NetworkPolicyPort) (all []string) {
	if len(ports) == 0 {
		return []string{""}
	}
	for _, port := range ports {
		number := port.Port.IntVal
		for _, c := range p.container().Ports {
			if c.Name == port.Port.StrVal && c.Protocol == *port.Protocol {
				number = cmp.Or(number, c.ContainerPort)
			}
		}
		if number != 0 {
			all = append(all, fmt.Sprintf(" -p %s --dport %d", strings.ToLower(string(*port.Protocol)), number))
		}
	}
	return all
}
