package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// checker finds invalid, conflicting and missing values in a decoded configuration. It also
// normalizes values: it resolves file paths and lower-cases names.
type checker struct {
	name    string // configuration file name
	cfg     *Config
	doc     *strict.Document
	origins map[string]string // variable or flag that set each overridden path
	dir     string            // base of relative paths
	servers []server          // listeners seen so far, to detect port conflicts
	disk    userfile.Disk     // opens the directories of output files

	skip         bool                 // do not read referenced files
	now          time.Time            // time at which certificates must be valid
	serving      bool                 // see Source.Serving
	onWarning    func(strict.Problem) // receives warnings
	unreadable   map[string]bool      // settings whose file cannot be read
	certified    string               // the daemon that fleet.cert_file is for: "agent" or "director"
	directorName string               // from fleet.cert_file
	fromIssuer   bool                 // the member's certificate is from an issuer such as cert-manager
	knownModels  []string             // see Source.Models
	static       []sourcedRecord      // the zone's valid static records
}

func (c *checker) all() {
	if c.cfg.Agent == nil && c.cfg.Director == nil {
		c.fail("", "neither an agent nor a director section", "add the section for the daemon to run")
		return // which other settings are required depends on that
	}
	c.detectStandalone()
	c.common()
	c.file("policy_file", &c.cfg.PolicyFile, optional)
	c.zone(&c.cfg.Zone)
	if c.cfg.Director != nil {
		c.director(c.cfg.Director)
	}
	if c.cfg.Agent != nil {
		c.agent(c.cfg.Agent)
	}
	if c.cfg.Director != nil {
		c.hiddenModels()
	}
	if !c.skip {
		c.contents()
	}
	if !c.skip && !c.serving && c.doc.Err() == nil { // a starting daemon runs these checks itself
		c.startup()
	}
}

// fail reports an error for the setting at path, unless decoding already rejected its value.
func (c *checker) fail(path, what, remedy string) {
	if !c.doc.Tainted(path) {
		c.doc.Report(c.at(path, what, remedy))
	}
}

// failWith is like fail for an error that may contain its own remedy; see splitRemedy.
func (c *checker) failWith(path string, err error, fallback string) {
	what, remedy := splitRemedy(err, fallback)
	c.fail(path, what, remedy)
}

// splitRemedy splits an error of the form "problem; remedy". If err has no remedy, it returns
// fallback.
func splitRemedy(err error, fallback string) (what, remedy string) {
	text := err.Error()
	if i := strings.LastIndex(text, "; "); i >= 0 && strings.Count(text[:i], `"`)%2 == 0 { // not inside a quoted value
		return text[:i], text[i+2:]
	}
	return text, fallback
}

// warn is like fail for problems that do not prevent startup.
func (c *checker) warn(path, what, remedy string) {
	if !c.doc.Tainted(path) {
		c.onWarning(c.at(path, what, remedy))
	}
}

// at returns a problem attributed to the line, variable or flag that set path.
func (c *checker) at(path, what, remedy string) strict.Problem {
	if origin, ok := c.origin(path); ok {
		return strict.Problem{Source: origin, Path: path, What: what, Remedy: remedy}
	}
	return c.doc.At(c.doc.Line(path), path, what, remedy)
}

// origin returns the variable or flag that set path or one of its parents, if any.
func (c *checker) origin(path string) (string, bool) {
	origin, ok := c.origins[path]
	for outer := range strict.Parents(path) {
		if ok {
			break
		}
		origin, ok = c.origins[outer]
	}
	return origin, ok
}

// common checks the sections that both daemons have.
func (c *checker) common() {
	c.oneOf("log.level", c.cfg.Log.Level, "debug", "info", "warn", "error")
	c.oneOf("log.format", c.cfg.Log.Format, "text", "json")
	c.admin(&c.cfg.Admin)
	if !c.cfg.loaded.standalone {
		c.membership()
	}
	c.corsOrigins(c.cfg.CORSOrigins)
	c.networks("trusted_proxies", c.cfg.TrustedProxies)
	c.networks("proxy_protocol", c.cfg.ProxyProtocol)
}

// membership checks the sections that a member of a fleet needs.
func (c *checker) membership() {
	c.gossip(&c.cfg.Gossip)
	maker := "rhumb keygen fleet"
	if c.cfg.Fleet.IssuerCAFile != "" {
		maker = optional
	}
	c.file("fleet.ca_file", &c.cfg.Fleet.CAFile, maker)
	c.file("fleet.issuer_ca_file", &c.cfg.Fleet.IssuerCAFile, optional)
	c.file("fleet.cert_file", &c.cfg.Fleet.CertFile, c.issuingCommand())
	c.file("fleet.key_file", &c.cfg.Fleet.KeyFile, c.issuingCommand())
	c.file("fleet.revoked_file", &c.cfg.Fleet.RevokedFile, optional)
	c.file("fleet.gateway_ca_file", &c.cfg.Fleet.GatewayCAFile, optional)
}

func (c *checker) gossip(g *Gossip) {
	c.listener("gossip.bind", g.Bind)
	bound, bindErr := bindAddress(g.Bind)
	advertised, err := netip.ParseAddrPort(g.Advertise)
	host, port, _ := net.SplitHostPort(g.Advertise)
	isNamed := err != nil && isName(strings.ToLower(host)) && strings.Trim(host, "0123456789.") != "" && isPort(port)
	switch {
	case isNamed: // resolved when the daemon starts
	case g.Advertise != "" && (err != nil || advertised.Addr().IsUnspecified() || advertised.Addr().IsMulticast() || advertised.Port() == 0):
		c.fail("gossip.advertise", fmt.Sprintf("%q is not an address that other members can connect to", g.Advertise), "write this machine's IP address and the port, like 192.0.2.1:7946")
	case g.Advertise == "" && bindErr == nil && bound.Addr().IsUnspecified():
		c.fail("gossip.advertise", fmt.Sprintf("is required because gossip.bind (%s) is a wildcard address", g.Bind),
			"write this machine's IP address and the port, like 192.0.2.1:7946, here or as gossip.bind")
	}
	for i, seed := range g.Seeds {
		c.address(index("gossip.seeds", i), seed)
	}
	c.distinct("gossip.seeds", g.Seeds)
	for i, director := range g.Links {
		c.address(index("gossip.links", i), director)
		if slices.Contains(g.Seeds, director) {
			c.fail(index("gossip.links", i), fmt.Sprintf("%q is also in gossip.seeds", director), "keep it in seeds if it can connect to this agent, else in links")
		}
	}
	c.distinct("gossip.links", g.Links)
	switch {
	case len(g.Links) > 0 && c.cfg.Agent == nil:
		c.fail("gossip.links", "applies only to agents", "directors have to reach each other: list them in gossip.seeds")
	case len(g.Links) == 1:
		c.warn("gossip.links", "lists only one director; if it fails, the others can only probe this region's endpoint", "list a second one")
	}
	c.file("gossip.key_file", &g.KeyFile, "rhumb keygen gossip")
	c.networks("gossip.allow", g.Allow)
	if !advertised.IsValid() && !isNamed {
		advertised = bound
	}
	own := advertised.Addr().Unmap()
	if len(g.Allow) > 0 && own.IsValid() && !own.IsUnspecified() && !slices.ContainsFunc(g.Allow, func(p netip.Prefix) bool { return p.Contains(own) }) {
		c.fail("gossip.allow", fmt.Sprintf("does not include this member's address, %s", own), "list the networks of all members, including this one")
	}
}

func (c *checker) admin(a *Admin) {
	c.listener("admin.listen", a.Listen)
	c.file("admin.token_file", &a.TokenFile, optional)
	c.file("admin.read_token_file", &a.ReadTokenFile, optional)
	if a.ReadTokenFile != "" && a.TokenFile == "" {
		c.fail("admin.read_token_file", "has no effect without admin.token_file, because the admin API then requires no token", "set admin.token_file as well")
	}
	c.tls("admin.tls", &a.TLS)
	c.metricsPort(a)
	host, _, err := net.SplitHostPort(a.Listen)
	ip, ipErr := netip.ParseAddr(host)
	loopback := err == nil && ipErr == nil && ip.IsLoopback()
	if err == nil && !loopback && (a.TokenFile == "" || a.TLS.CertFile == "") {
		c.fail("admin.listen", fmt.Sprintf("%q can be reached from other machines without a token and TLS", a.Listen),
			"set admin.token_file and admin.tls, or listen on 127.0.0.1")
	}
}

func (c *checker) oneOf(path, value string, allowed ...string) {
	if !slices.Contains(allowed, value) {
		c.fail(path, fmt.Sprintf("%q is not one of %s", value, strings.Join(allowed, ", ")), "choose one of these values")
	}
}

// emptyOrOneOf is like oneOf for an optional setting.
func (c *checker) emptyOrOneOf(path, value string, allowed ...string) {
	c.oneOf(path, cmp.Or(value, allowed[0]), allowed...)
}

// between checks a number, a duration or a size against its bounds.
func between[T int | float64 | uint32 | strict.Size | time.Duration](c *checker, path string, value, low, high T) {
	if value < low || value > high {
		c.fail(path, short(value)+" is out of range", fmt.Sprintf("write a value from %s to %s", short(low), short(high)))
	}
}

// short formats a value, omitting zero units from durations: 2m instead of 2m0s.
func short(v any) string {
	text := fmt.Sprint(v)
	if _, ok := v.(time.Duration); ok {
		for _, zero := range []string{"m0s", "h0m"} {
			if strings.HasSuffix(text, zero) {
				text = text[:len(text)-2]
			}
		}
	}
	return text
}

// listen checks a listen address: an optional IP address and a port.
func (c *checker) listen(path, addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err == nil && host != "" {
		_, err = netip.ParseAddrPort(addr)
	}
	if err != nil || !isPort(port) {
		c.fail(path, fmt.Sprintf("%q is not a valid listen address", addr), "write IP and port, like 127.0.0.1:8080, [::1]:8080 or :8080")
		return false
	}
	return true
}

// server is a TCP listener and the setting that configures it.
type server struct {
	addr netip.AddrPort // :: covers both address families
	path string
}

// clashes reports whether two listeners would conflict.
func (s server) clashes(o server) bool {
	if s.addr.Port() != o.addr.Port() {
		return false
	}
	a, b := s.addr.Addr(), o.addr.Addr()
	covers := func(all, one netip.Addr) bool {
		return all == netip.IPv6Unspecified() || (all == netip.IPv4Unspecified() && one.Is4())
	}
	return a == b || covers(a, b) || covers(b, a)
}

// listener checks a listen address and that it conflicts with no other listener.
func (c *checker) listener(path, addr string) {
	if !c.listen(path, addr) {
		return
	}
	bound, _ := bindAddress(addr) // listen has validated it
	s := server{bound, path}
	for _, other := range c.servers {
		if s.clashes(other) {
			c.fail(path, fmt.Sprintf("%s is already used by %s", addr, other.path), "use a different address or port")
			return
		}
	}
	c.servers = append(c.servers, s)
}

// maxListen is the maximum number of addresses in one list of listeners. The limit exists because the
// conflict check compares every pair of addresses, and no server needs more.
const maxListen = 64

func (c *checker) listeners(path string, addrs []string) {
	if len(addrs) > maxListen {
		c.fail(path, fmt.Sprintf("has %d addresses", len(addrs)), fmt.Sprintf("list at most %d, or listen on all with :8080", maxListen))
		return
	}
	for i, addr := range addrs {
		c.listener(index(path, i), addr)
	}
}

// address checks an address to connect to: a host name or IP, and a port.
func (c *checker) address(path, addr string) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || !isPort(port) || !isHost(host) {
		c.fail(path, fmt.Sprintf("%q is not host:port", addr), "write it like pod-1.example.com:8000, 192.0.2.1:8000 or [2001:db8::1]:8000")
	}
}

func isPort(s string) bool {
	n, err := strconv.ParseUint(s, 10, 16)
	return err == nil && n > 0
}

// labelShape matches a lower-case host name label (RFC 1123 section 2.1).
var labelShape = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`) })

// maxNameLength is the length of the longest domain name, without the final dot (RFC 1035 section
// 2.3.4).
const maxNameLength = 253

// isName reports whether s is a lower-case host name.
func isName(s string) bool {
	if s == "" || len(s) > maxNameLength {
		return false
	}
	for label := range strings.SplitSeq(s, ".") {
		if !labelShape().MatchString(label) {
			return false
		}
	}
	return true
}

func isHost(s string) bool {
	_, err := netip.ParseAddr(s)
	return err == nil || isName(strings.ToLower(s))
}

func (c *checker) networks(path string, list []netip.Prefix) {
	for i, p := range list {
		c.network(index(path, i), p)
	}
}

// network checks that p is a valid prefix without host bits.
func (c *checker) network(path string, p netip.Prefix) bool {
	switch {
	case !p.IsValid():
		c.fail(path, "is missing", "write a network, like 192.0.2.0/24")
	case p.Addr().Is4In6():
		c.fail(path, fmt.Sprintf("%v is an IPv4-mapped IPv6 prefix", p), "write it as IPv4")
	case p != p.Masked():
		c.fail(path, fmt.Sprintf("%v has host bits set", p), fmt.Sprintf("write %v", p.Masked()))
	default:
		return true
	}
	return false
}

// addresses checks IP addresses that will be served in DNS answers.
func (c *checker) addresses(path string, addrs []netip.Addr) {
	seen := map[netip.Addr]bool{}
	for i, a := range addrs {
		switch {
		case a.Zone() != "" || a.Is4In6():
			c.fail(index(path, i), fmt.Sprintf("%v cannot be used in a DNS record", a), "write a plain IPv4 or IPv6 address")
		case a.IsUnspecified() || a.IsMulticast():
			c.fail(index(path, i), fmt.Sprintf("%v is not a unicast address", a), "write the address that clients connect to")
		case seen[a]:
			c.fail(index(path, i), fmt.Sprintf("%v is listed twice", a), "remove one")
		}
		seen[a] = true
	}
}

// optional marks a file as not required. It is passed to checker.file in place of the command that creates
// a required file.
const optional = ""

// file resolves *name and checks that the file is readable. For a required file, maker is the
// command that creates it.
func (c *checker) file(path string, name *string, maker string) {
	if *name == "" {
		if maker != optional {
			c.fail(path, "is missing", "set it to the file that "+maker+" creates")
		}
		return
	}
	*name = originalOrMirror(c.resolvePath(*name))
	if c.skip {
		return
	}
	err := openFile(*name, false)
	c.unreadable[path] = err != nil
	remedy := "correct the path, or create the file"
	if maker != optional {
		remedy += " with " + maker
	}
	switch {
	case errors.Is(err, fs.ErrNotExist):
		c.fail(path, fmt.Sprintf("file %s does not exist", *name), remedy)
	case errors.Is(err, fs.ErrPermission):
		c.fail(path, fmt.Sprintf("no permission to read %s", *name), "run as the file's owner, or change its mode or owner; for a service, run rhumb service install again")
	case err != nil:
		c.fail(path, err.Error(), "use a file that this user can read")
	}
}

// resolvePath resolves name against the directory of the configuration file, unless it is empty.
func (c *checker) resolvePath(name string) string {
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(c.dir, name)
}

func (c *checker) tls(path string, t *TLS) {
	c.file(path+".cert_file", &t.CertFile, optional)
	c.file(path+".key_file", &t.KeyFile, optional)
	switch {
	case t.CertFile != "" && t.KeyFile == "":
		c.fail(path+".key_file", "is required with cert_file", "set it to the certificate's private key")
	case t.CertFile == "" && t.KeyFile != "":
		c.fail(path+".cert_file", "is required with key_file", "set it to the matching certificate")
	}
}

// nonEmpty checks that a list has at least one item.
func (c *checker) nonEmpty(path string, n int, remedy string) {
	if n == 0 {
		c.fail(path, "is missing", remedy)
	}
}

// distinct checks that a list has no duplicates.
func (c *checker) distinct(path string, values []string) {
	first := map[string]int{}
	for i, v := range values {
		if j, duplicate := first[v]; duplicate {
			c.fail(index(path, i), fmt.Sprintf("%q is already listed as %s", v, index(path, j)), "remove one")
			continue
		}
		first[v] = i
	}
}

// index returns the path of a list item.
func index(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }
