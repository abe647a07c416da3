package dnsserver

import (
	"context"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/dnsserver/cookie"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/rrl"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
)

// Options configures a Server. Start from DefaultOptions.
type Options struct {
	// Zone is the zone for which the server is authoritative.
	Zone Zone
	// Listen lists the IP:port addresses to serve over both UDP and TCP. Port 0 picks one free port
	// for both. A wildcard covers one address family; use "0.0.0.0:53" and "[::]:53" to cover both.
	// If its port is in use on loopback only, the addresses that the machine has at that time replace it.
	Listen []string
	// Answerer handles queries that the zone's static records do not answer.
	Answerer Answerer
	// NSID is the server identifier returned on request (RFC 5001), at most 128 octets. Empty
	// disables it.
	NSID string
	// Limits bound the resources that clients can consume.
	Limits Limits
	// Cookies are the DNS cookie secrets (RFC 7873). Servers that share them accept each other's
	// cookies. If empty, the server generates a random secret at startup.
	Cookies cookie.Secrets
	// Rate limits UDP replies to clients without a valid server cookie.
	Rate rrl.Options
	// Tap is the address of a dnstap collector, unix:/path or tcp:host:port. Empty disables dnstap.
	Tap string
	// Updates configures signed dynamic updates. Without keys, all updates are refused.
	Updates Updates
	// Proxies lists the networks of trusted proxies. These must send a PROXY protocol v2 header
	// before each datagram and at the start of each connection, or their traffic is dropped. The
	// header is not recognized from other sources.
	Proxies []netip.Prefix
	// Now is the clock for cookies, rate limits and signatures. Nil means time.Now.
	Now func() time.Time
	// Logger receives lifecycle events and errors, never queries. Nil discards them.
	Logger *slog.Logger
	// Registry receives the rhumb_dns_* metrics. If it is nil, they are not registered.
	Registry *prometheus.Registry
	// ListenPacket opens a UDP socket ("udp4" or "udp6"). Nil uses the operating system. A
	// simulated socket must honour deadlines, and any socket other than a *net.UDPConn chooses the
	// source address of replies itself.
	ListenPacket func(ctx context.Context, network, address string) (net.PacketConn, error)
	// ListenStream opens a TCP listener ("tcp4" or "tcp6"). Nil uses the operating system.
	ListenStream func(ctx context.Context, network, address string) (net.Listener, error)
}

// Updates configures dynamic updates (RFC 2136).
type Updates struct {
	// Keys are the TSIG keys that may sign updates.
	Keys []update.Key
	// Apply applies the changes of an authenticated update. It may block for seconds.
	Apply update.Apply
}

// Zone holds the zone data that is the same for every client.
type Zone struct {
	// Name is the zone's apex, with or without the final dot. Letters,
	// digits, hyphens and underscores only.
	Name string
	// Serial is the SOA serial. It comes from the configuration, so that all
	// servers of a zone give the same one.
	Serial uint32
	// NS are the zone's name servers, at least one.
	NS []NameServer
	// Hostmaster is the zone administrator's mailbox, "user@host". The default is
	// hostmaster@<zone>.
	Hostmaster string
	// Static lists fixed records, one per entry, in zone-file syntax relative to the zone, such as
	// `@ 300 IN MX 10 mail`. Records without a TTL use the zone's. NS records below the apex
	// delegate a subzone. [Zone.ParseFile] converts a zone file to entries.
	Static []string
	// Reserved lists names (relative, or absolute with a final dot) that belong to the Answerer.
	// Static records are not allowed at or below them, except for names below them that start with
	// an underscore, such as _acme-challenge.
	Reserved []string

	// Keys sign replies to queries with the DO bit. Nil leaves the zone unsigned.
	Keys *dnssec.Keys

	// TTL applies to SOA, NS and name server address records, and is the default for static
	// records. All durations in Zone are rounded up to whole seconds.
	TTL time.Duration
	// Negative is how long resolvers may cache a negative answer (SOA MINIMUM, RFC 2308).
	Negative time.Duration
	// Refresh, Retry and Expire are the SOA timers. No secondary uses them, because every server
	// has the full configuration, but delegation checkers inspect them.
	Refresh, Retry, Expire time.Duration
}

// NameServer is one of the zone's name servers.
type NameServer struct {
	// Name is relative to the zone ("ns1"), or absolute with a final dot.
	Name string
	// Addrs are served as the name's A and AAAA records and as glue. A name inside the zone needs
	// at least one, and a name outside it must have none.
	Addrs []netip.Addr
}

// Limits bound the server's memory, goroutines and time per client.
type Limits struct {
	// UDPWorkers is the number of goroutines per address that read, answer
	// and send UDP queries. On Linux each has a socket of its own.
	UDPWorkers int
	// UDPPayload is the largest UDP reply in octets, and the size that the
	// server advertises. At least 512.
	UDPPayload uint16
	// TCPConns is the maximum number of open TCP connections across all addresses. At the limit, a
	// new connection evicts an idle one.
	TCPConns int
	// TCPConnsPerSource is the maximum number of connections per IPv4 address or IPv6 /64.
	TCPConnsPerSource int
	// TCPPipeline is the maximum number of unanswered queries per connection. Reading pauses at the
	// limit.
	TCPPipeline int
	// TCPWorkers is the maximum number of TCP queries handled concurrently.
	TCPWorkers int
	// TCPIdle is the idle timeout. Once more than half of TCPConns are open it shrinks linearly, to
	// a tenth at the limit.
	TCPIdle time.Duration
	// TCPMessage bounds the time from a query's first octet to its last.
	TCPMessage time.Duration
	// TCPWrite bounds the time to send one reply.
	TCPWrite time.Duration
}

// DefaultOptions returns the defaults. The caller must set Zone.Name, Zone.Serial, Zone.NS, Listen
// and Answerer.
func DefaultOptions() Options {
	return Options{
		Rate: rrl.DefaultOptions(),
		Zone: Zone{
			// Name server addresses change rarely and with notice.
			TTL: time.Hour,
			// Resolvers cache NXDOMAIN for a name and all names below it (RFC 8020). A new model's name
			// can appear at any time, so that caching must be brief.
			Negative: 20 * time.Second,
			// Refresh, Retry and Expire have the lowest values that the Zonemaster delegation checker
			// accepts.
			Refresh: 4 * time.Hour,
			Retry:   time.Hour,
			Expire:  7 * 24 * time.Hour,
		},
		Limits: Limits{
			// Answering is CPU-bound: more than one worker per core only makes batches smaller.
			UDPWorkers: runtime.GOMAXPROCS(0),
			// A reply of this size, with its IPv6 and UDP headers, fits the minimum IPv6 MTU of 1280
			// octets, so it is never fragmented (RFC 9715).
			UDPPayload: 1232,
			// A connection uses 6 KiB when idle and at most about 32 KiB when busy, so this many
			// connections use at most 128 MiB.
			TCPConns: 4096,
			// Even a large resolver holds only a few dozen connections to one server.
			TCPConnsPerSource: 64,
			// A busy resolver sends about this many queries on a connection before the first reply
			// reaches it.
			TCPPipeline: 32,
			TCPWorkers:  128,
			// RFC 9210 section 4.2 recommends an idle timeout on the order of seconds. Resolvers that
			// reuse a connection send their next query well within 10 s.
			TCPIdle: 10 * time.Second,
			// A query fits in one TCP segment, and 4 s is enough for that segment to be retransmitted
			// twice.
			TCPMessage: 4 * time.Second,
			TCPWrite:   4 * time.Second,
		},
	}
}
