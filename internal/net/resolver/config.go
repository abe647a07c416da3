package resolver

import (
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Defaults and limits from resolv.conf(5).
const (
	defaultTimeout  = 5 * time.Second
	maxTimeout      = 30 * time.Second
	defaultAttempts = 2
	maxAttempts     = 5
	maxNdots        = 15
	maxServers      = 3
)

// config is a parsed resolv.conf.
type config struct {
	servers  []string // IP:port
	search   []string // fully qualified search domains
	ndots    int
	timeout  time.Duration // per query and server
	attempts int           // rounds through the servers
	tcp      bool
}

// parseConfig parses resolv.conf and ignores unknown lines.
func parseConfig(text string) config {
	c := config{ndots: 1, timeout: defaultTimeout, attempts: defaultAttempts}
	for line := range strings.Lines(text) {
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		switch words[0] {
		case "nameserver":
			if a, err := netip.ParseAddr(words[1]); err == nil && len(c.servers) < maxServers {
				c.servers = append(c.servers, netip.AddrPortFrom(a, 53).String())
			}
		case "domain":
			c.search = domains(words[1:2])
		case "search":
			c.search = domains(words[1:])
		case "options":
			for _, option := range words[1:] {
				c.option(option)
			}
		}
	}
	if len(c.servers) == 0 {
		c.servers = []string{"127.0.0.1:53"}
	}
	return c
}

func domains(words []string) (out []string) {
	for _, w := range words {
		if isName(w) && strings.Trim(w, ".") != "" {
			out = append(out, dns.Fqdn(w))
		}
	}
	return out
}

func (c *config) option(text string) {
	key, value, _ := strings.Cut(text, ":")
	n, err := strconv.Atoi(value)
	switch {
	case key == "use-vc", key == "usevc", key == "tcp":
		c.tcp = true
	case err != nil || n < 0:
	case key == "ndots":
		c.ndots = min(n, maxNdots)
	case key == "timeout":
		c.timeout = min(max(time.Duration(n)*time.Second, time.Second), maxTimeout)
	case key == "attempts":
		c.attempts = min(max(n, 1), maxAttempts)
	}
}

// candidates returns the fully qualified names to try for name, in order.
func (c *config) candidates(name string) []string {
	if dns.IsFqdn(name) {
		return []string{name}
	}
	whole := dns.Fqdn(name)
	var out []string
	for _, domain := range c.search {
		if full := whole + domain; len(full) <= maxName {
			out = append(out, full)
		}
	}
	if strings.Count(name, ".") >= c.ndots {
		return append([]string{whole}, out...)
	}
	return append(out, whole)
}

// isName reports whether text is a domain name without escapes, which pod names
// never need.
func isName(text string) bool {
	_, ok := dns.IsDomainName(text)
	return ok && !strings.Contains(text, `\`)
}

// maxName is the maximum length of a name in text form, including the trailing
// dot. It corresponds to 255 bytes on the wire (RFC 1035, section 3.1).
const maxName = 254

// hosts finds a name's addresses in a hosts file.
func hosts(path, name string) (out []netip.Addr) {
	text, _ := os.ReadFile(path) // a missing file counts as empty
	for line := range strings.Lines(string(text)) {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) < 2 {
			continue
		}
		a, err := netip.ParseAddr(words[0])
		if err == nil && slices.ContainsFunc(words[1:], func(w string) bool { return equalNames(w, name) }) {
			out = append(out, a.Unmap())
		}
	}
	return out
}
