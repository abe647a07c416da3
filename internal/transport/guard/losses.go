package guard

import "fmt"

// reason is the limit for which a connection is closed or refused. It is the label in metrics.
type reason string

const (
	allConnections reason = "connections"
	ownConnections reason = "client"
	tooManyUnused  reason = "unused"
	noMemory       reason = "memory"
	noRequest      reason = "header-timeout"
	noProxyHeader  reason = "proxy-header"
	tooManyResets  reason = "resets"
)

// countClosed counts a connection that a limit has ended. One that ends for its age or idle time is no loss.
func (g *Guard) countClosed(why reason) {
	g.metrics.closed.WithLabelValues(string(why)).Inc()
	g.lost("connection closed", g.describe(why))
}

// countRefused counts a connection that a limit has kept out.
func (g *Guard) countRefused(why reason) {
	g.metrics.refused.WithLabelValues(string(why)).Inc()
	g.lost("connection refused", g.describe(why))
}

// describe names a limit and the agent's setting for it.
func (g *Guard) describe(why reason) string {
	switch l := g.rules.Load(); why {
	case allConnections:
		return fmt.Sprintf("%d are open; see agent.limits.connections", l.Connections)
	case ownConnections:
		return fmt.Sprintf("the client has %d; see agent.limits.connections_per_client", l.PerClient)
	case tooManyUnused:
		return fmt.Sprintf("%d are unused; see agent.limits.connections", l.unused)
	case noMemory:
		return fmt.Sprintf("memory is near %d MiB; see agent.limits.memory", l.Memory>>20)
	case noRequest:
		return fmt.Sprintf("no request within %g s; see agent.limits.header_timeout", g.headTime.Seconds())
	case noProxyHeader:
		return "no valid PROXY header; see proxy_protocol"
	default:
		return fmt.Sprintf("more than %g canceled requests a second", cancelRate)
	}
}
