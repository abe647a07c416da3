package kube

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// The default names of the ports.
const (
	httpName    = "http"
	grpcName    = "grpc"
	openAIName  = "openai"
	metricsName = "metrics"
)

// stackName is the name of an engine's HTTP port in vLLM's production stack.
const stackName = "service-port"

func (p *Ports) all() []*Port { return []*Port{&p.HTTP, &p.OpenAI, &p.GRPC, &p.Metrics} }

func (p *Ports) servesHTTP() bool { return p.HTTP.Number != 0 || p.OpenAI.Number != 0 }

// find returns a copy of p with the numbers of the ports that a slice has. It interprets other names only if the exact
// ones give no way to send a request, so that a sidecar's port is not added to a Service that works.
func (p *Ports) find(listed []discoveryv1.EndpointPort) *Ports {
	found := *p
	offered := tcpPorts(listed)
	for _, port := range found.all() {
		if port.Name != "" {
			port.Number = cmp.Or(port.Number, offered[port.Name])
		}
	}
	if len(listed) == 1 {
		found.HTTP.Number = cmp.Or(found.HTTP.Number, offered[""])
	}
	if !found.servesHTTP() {
		found.infer(offered)
	}
	return &found
}

// infer completes each port that has its default name, if exactly one of the unused ports suggests that name.
func (p *Ports) infer(offered map[string]uint16) {
	for _, port := range p.all() {
		var candidates []uint16
		for name, number := range offered {
			isUsed := slices.ContainsFunc(p.all(), func(other *Port) bool { return other.Number == number })
			if suggested, ok := suggestName(name, len(offered) == 1); ok && suggested == port.Name && !isUsed {
				candidates = append(candidates, number)
			}
		}
		if len(candidates) == 1 {
			port.Number = cmp.Or(port.Number, candidates[0])
		}
	}
}

// suggestName returns the default name that a port's name stands for. HTTP comes last, because of names like http-metrics.
func suggestName(name string, isOnlyPort bool) (suggested string, ok bool) {
	words := strings.Split(name, "-")
	for _, word := range []string{metricsName, grpcName, openAIName, httpName} {
		if slices.Contains(words, word) {
			return word, true
		}
	}
	return httpName, isOnlyPort || name == stackName
}

// tcpPorts returns the numbers of the valid TCP ports, by name.
func tcpPorts(listed []discoveryv1.EndpointPort) map[string]uint16 {
	numbers := map[string]uint16{}
	for _, p := range listed {
		number := value(p.Port, 0)
		if value(p.Protocol, corev1.ProtocolTCP) == corev1.ProtocolTCP && number >= 1 && number <= 65535 {
			numbers[value(p.Name, "")] = uint16(number)
		}
	}
	return numbers
}

func names(ports []discoveryv1.EndpointPort) string {
	if len(ports) == 0 {
		return "none"
	}
	out := make([]string, 0, len(ports))
	for _, p := range ports {
		out = append(out, fmt.Sprintf("%q", value(p.Name, "")))
	}
	slices.Sort(out)
	return strings.Join(out, ", ")
}
