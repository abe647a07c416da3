//go:build linux

package kube

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/miekg/dns"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
)

var (
	// delegation, if set, replaces directors as the zone's name servers. It can have host names.
	delegation atomic.Pointer[[]string]
	// published holds the address of each load balancer's host name.
	published sync.Map
)

// addressOf returns the address of a published host name, and any other host itself.
func addressOf(host string) string {
	if address, ok := published.Load(host); ok {
		return address.(string)
	}
	return host
}

// serveDNS stands in for the cluster's DNS and for a recursive resolver without a cache. It resolves the names of
// Services itself and forwards names in the zone to the directors.
func (c *cluster) serveDNS() {
	conn, err := net.ListenPacket("udp", net.JoinHostPort(c.gateway, "53"))
	check(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close() })
	server := &dns.Server{PacketConn: conn, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response := c.resolve(query)
		response.RecursionAvailable = true
		_ = w.WriteMsg(response) // the client retries
	})}
	go func() { _ = server.ActivateAndServe() }() // returns when conn is closed
}

func (c *cluster) resolve(query *dns.Msg) *dns.Msg {
	q := query.Question[0]
	if dns.IsSubDomain(zone+".", q.Name) {
		for _, director := range *cmp.Or(delegation.Load(), &directors) {
			if response, err := dns.Exchange(query, net.JoinHostPort(addressOf(director), "53")); err == nil && response.Rcode != dns.RcodeServerFailure {
				return response
			}
		}
		return new(dns.Msg).SetRcode(query, dns.RcodeServerFailure)
	}
	name, namespace, _ := strings.Cut(strings.TrimSuffix(q.Name, ".svc.cluster.local."), ".")
	addrs := c.serviceAddrs(namespace, name)
	if address, ok := published.Load(strings.TrimSuffix(q.Name, ".")); ok {
		addrs = []string{address.(string)}
	}
	if len(addrs) == 0 {
		return new(dns.Msg).SetRcode(query, dns.RcodeNameError)
	}
	response := new(dns.Msg).SetReply(query)
	for _, addr := range addrs {
		if q.Qtype == dns.TypeA {
			header := dns.RR_Header{Name: q.Name, Rrtype: dns.TypeA, Class: dns.ClassINET, Ttl: 5}
			response.Answer = append(response.Answer, &dns.A{Hdr: header, A: net.ParseIP(addr)})
		}
	}
	return response
}

// serviceAddrs returns a Service's cluster IP, or the addresses of its pods if it is headless.
func (c *cluster) serviceAddrs(namespace, name string) (addrs []string) {
	s := lookUp[corev1.Service](c.services, namespace, name)
	if s == nil {
		return nil
	}
	if s.Spec.ClusterIP != corev1.ClusterIPNone {
		return []string{s.Spec.ClusterIP}
	}
	for _, object := range c.pods.List() {
		p := object.(*corev1.Pod)
		selected := p.Namespace == namespace && labels.SelectorFromSet(s.Spec.Selector).Matches(labels.Set(p.Labels))
		if selected && p.Status.PodIP != "" && (s.Spec.PublishNotReadyAddresses || isReady(p)) {
			addrs = append(addrs, p.Status.PodIP)
		}
	}
	return addrs
}

func isReady(p *corev1.Pod) bool {
	return p.DeletionTimestamp == nil && slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}
