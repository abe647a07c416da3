package node

import (
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/internal/transport/guard"
)

// Clients' connections may use only part of the process's file descriptors: half for the redirector and an eighth for
// DNS over TCP. The rest is for probes, gossip and files. A director that could not open a probe's connection would
// take healthy regions for dead.
const (
	redirectFileDivisor = 2
	dnsFileDivisor      = 8

	// maxRedirectConns bounds memory: an idle TLS connection takes about 40 KiB, so all of them take 400 MiB. At the
	// limit, a new connection replaces an idle one.
	maxRedirectConns = 10_000

	// clientDivisor limits each client to an eighth of a port's connections, so that it cannot lock others out.
	clientDivisor = 8
)

// redirectLimits returns the redirector's connection limits for a process that may open the given number of files.
func (o *Options) redirectLimits(files int) guard.Limits {
	total := max(1, min(maxRedirectConns, files/redirectFileDivisor))
	return guard.Limits{Connections: total, PerClient: max(1, total/clientDivisor), Exempt: o.TrustedProxies, ProxyProtocol: o.ProxyProtocol}
}

// lowerDNSLimits lowers the DNS server's connection limits for a process that may open the given number of files.
func lowerDNSLimits(l *dnsserver.Limits, files int) {
	l.TCPConns = max(1, min(l.TCPConns, files/dnsFileDivisor))
	l.TCPConnsPerSource = max(1, min(l.TCPConnsPerSource, l.TCPConns/clientDivisor))
}
