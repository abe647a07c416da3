package delegation

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// findings accumulates results in the order in which problems should be fixed.
type findings struct{ all []Finding }

func (f *findings) ok(format string, args ...any) {
	f.all = append(f.all, Finding{Grade: OK, What: fmt.Sprintf(format, args...)})
}

func (f *findings) add(grade Grade, what, do string, records ...string) {
	f.all = append(f.all, Finding{Grade: grade, What: what, Do: do, Records: records})
}

// evaluate turns the observations into findings.
func (obs *observations) evaluate(now time.Time) []Finding {
	f := &findings{}
	obs.checkServers(f)
	obs.checkConsistency(f)
	obs.checkClocks(f, now)
	obs.checkDelegation(f)
	obs.checkChain(f)
	for i := range obs.regions {
		f.all = append(f.all, obs.regions[i].findings(now)...)
	}
	return f.all
}

// authoritative returns the servers that answered authoritatively.
func (obs *observations) authoritative() (out []child) {
	for _, c := range obs.children {
		if c.err == nil && c.auth && c.rcode == dns.RcodeSuccess {
			out = append(out, c)
		}
	}
	return out
}

// newest returns the authoritative server with the highest serial, or nil.
func (obs *observations) newest() *child {
	good := obs.authoritative()
	if len(good) == 0 {
		return nil
	}
	return new(slices.MaxFunc(good, func(a, b child) int { return int(int32(a.serial - b.serial)) })) // serials wrap around (RFC 1982)
}

func (c *child) isSilent() bool { return c.err != nil && c.tcpErr != nil && !c.noRoute }

// isElsewhere reports whether a name server is wanted only at other addresses.
func (obs *observations) isElsewhere(c *child) bool {
	wanted := obs.wanted()[c.name]
	return len(wanted) > 0 && !slices.Contains(wanted, c.addr)
}

// isSilentAt reports whether a name server was queried at an address, and did not answer.
func (obs *observations) isSilentAt(name string, addr netip.Addr) bool {
	return slices.ContainsFunc(obs.children, func(c child) bool { return c.name == name && c.addr == addr && c.isSilent() })
}

func (c *child) String() string {
	return fmt.Sprintf("%s (%s)", strings.TrimSuffix(c.name, "."), c.addr)
}

// checkServers checks that each of the zone's servers is reachable and authoritative.
func (obs *observations) checkServers(f *findings) {
	if len(obs.children) == 0 {
		f.add(Wrong, "no name server of "+bare(obs.zone)+" is known", "pass the director's configuration with --config, or add the delegation at the parent first")
	}
	for _, c := range obs.children {
		switch {
		case c.noRoute:
			f.add(Warning, fmt.Sprintf("%v was not queried: this machine has no IPv6 connectivity", &c), "")
		case c.isSilent() && obs.isElsewhere(&c):
			f.add(Wrong, fmt.Sprintf("%v does not answer: %v", &c, c.err), "the zone has another address for it; if this is the new one, join the machine again and restart it")
		case c.isSilent():
			f.add(Wrong, fmt.Sprintf("%v does not answer: %v", &c, c.err), "start that director or open UDP and TCP port 53; if it has moved, join it again and restart it; if it was decommissioned, remove it from zone.ns and the parent")
		case c.err != nil:
			f.add(Wrong, fmt.Sprintf("%v answers over TCP, but not over UDP: %v", &c, c.err), "open UDP port 53 to all sources")
		case c.rcode != dns.RcodeSuccess || !c.auth:
			f.add(Wrong, fmt.Sprintf("%v is lame: it answers %s and is not authoritative for %s", &c, dns.RcodeToString[c.rcode], bare(obs.zone)), "set its zone.name to "+bare(obs.zone)+", or remove it from the delegation")
		case c.tcpErr != nil:
			f.add(Wrong, fmt.Sprintf("%v does not answer over TCP: %v", &c, c.tcpErr), "open TCP port 53 to all sources: large answers require it")
		case c.addressErr != nil:
			f.add(Wrong, fmt.Sprintf("%v gives no address for %s: %v", &c, bare(obs.zone), c.addressErr), "start a region and wait for its model to load; rhumb status on that director shows the regions that it knows")
		default:
			f.ok("%v answers over UDP and TCP, serial %d", &c, c.serial)
		}
	}
}

// checkConsistency compares the zone's servers with each other and with the configuration.
func (obs *observations) checkConsistency(f *findings) {
	newest := obs.newest()
	if newest == nil {
		return
	}
	for _, c := range obs.authoritative() {
		switch {
		case c.serial != newest.serial:
			f.add(Wrong, fmt.Sprintf("%v has serial %d but %v has %d", &c, c.serial, newest, newest.serial), "deploy the same zone section to all directors and increase its serial")
		case !same(c.found, newest.found):
			f.add(Wrong, fmt.Sprintf("%v and %v list different name servers under the same serial", &c, newest), "deploy the same zone section to all directors and increase its serial")
		case !slices.Equal(tags(c.keys.all), tags(newest.keys.all)):
			f.add(Wrong, fmt.Sprintf("%v has the DNSSEC keys %v but %v has %v", &c, tags(c.keys.all), newest, tags(newest.keys.all)), "copy the same files into zone.dnssec.key_dir on all directors")
		}
	}
	if obs.expected != nil && !same(obs.expected, newest.found) {
		f.add(Warning, "the configuration and the running directors list different name servers", "deploy the configuration to all directors; this check compares the parent with the configuration")
	}
}

// checkClocks detects clock skew from the inception time of fresh signatures.
func (obs *observations) checkClocks(f *findings, now time.Time) {
	const maxSkew = 5 * time.Minute // the same tolerance as for cookies, certificates and tokens
	for _, c := range obs.authoritative() {
		switch off := c.keys.now.Sub(now).Round(time.Second); {
		case len(c.keys.all) == 0:
		case c.keys.err != nil:
			f.add(Wrong, fmt.Sprintf("%v %v", &c, c.keys.err), "start an agent if none has ever run, because directors answer SERVFAIL for unknown names until then; otherwise check the director's log and rhumb_dns_signatures_refused_total")
		case off.Abs() > maxSkew:
			f.add(Wrong, fmt.Sprintf("the clock of %v differs from this machine's by %v", &c, off), "run NTP on both: resolvers reject signatures outside their validity period")
		}
	}
}

// wanted returns the expected delegation: the configured one, or else the NS set of the newest zone.
func (obs *observations) wanted() hosts {
	if obs.expected != nil {
		return obs.expected
	}
	if newest := obs.newest(); newest != nil {
		return newest.found
	}
	return nil
}

// wantedAt returns what a parent should have. It keeps the parent's glue for a name server that is silent at all wanted
// addresses, because the parent may know of a move before the zone does.
func (obs *observations) wantedAt(p *parent) hosts {
	wanted := maps.Clone(obs.wanted())
	for name, addrs := range wanted {
		mayAnswer := func(a netip.Addr) bool { return !obs.isSilentAt(name, a) }
		if len(p.found[name]) > 0 && len(addrs) > 0 && !slices.ContainsFunc(addrs, mayAnswer) {
			wanted[name] = p.found[name]
		}
	}
	return wanted
}

// view is a group of parent servers that need the same record changes.
type view struct {
	servers     []string
	found       hosts
	add, remove []string
}

// views groups the parent's servers by the record changes that they need.
func (obs *observations) views() (out []*view) {
	for _, p := range obs.parents {
		if p.err != nil {
			continue
		}
		add, remove := differences(obs.zone, obs.wantedAt(&p), p.found)
		at := slices.IndexFunc(out, func(v *view) bool { return slices.Equal(v.add, add) && slices.Equal(v.remove, remove) })
		if at < 0 {
			at, out = len(out), append(out, &view{found: p.found, add: add, remove: remove})
		}
		out[at].servers = append(out[at].servers, p.server)
	}
	return out
}

// checkDelegation compares the parent's NS and glue records with the expected ones.
func (obs *observations) checkDelegation(f *findings) {
	if obs.parentErr != nil {
		f.add(Wrong, "the parent's name servers were not found: "+obs.parentErr.Error(), "choose another resolver with --resolver, or a parent server with --parent")
		return
	}
	for _, p := range obs.parents {
		if p.err != nil {
			f.add(Warning, fmt.Sprintf("the parent's server %s does not answer: %v", p.server, p.err), "")
		}
		if len(p.other) > 0 {
			f.add(Wrong, fmt.Sprintf("the parent's server %s has address or CNAME records for %s", p.server, bare(obs.zone)), "remove at the parent, because they conflict with the delegation", p.other...)
		}
	}
	if !slices.ContainsFunc(obs.parents, func(p parent) bool { return p.err == nil }) {
		f.add(Wrong, "cannot check the delegation: none of the parent's name servers answers", "choose another resolver with --resolver, or a parent server with --parent")
	}
	for _, v := range obs.views() {
		subject := strings.Join(v.servers, ", ")
		if obs.wanted() == nil { // the parent's records may be correct, so do not suggest removing them
			f.add(Wrong, subject+" cannot be checked: no name server of the zone answers", "pass the director's configuration with --config")
			continue
		}
		switch {
		case len(v.found) == 0:
			f.add(Wrong, fmt.Sprintf("%s is not delegated by %s", bare(obs.zone), subject), "add at the parent", v.add...)
		case len(v.add)+len(v.remove) == 0:
			f.ok("%s is delegated to %s by %s", bare(obs.zone), bare(strings.Join(v.found.names(), ", ")), subject)
		}
		if len(v.found) > 0 && len(v.add) > 0 {
			f.add(Wrong, "the delegation lacks records at "+subject, "add at the parent", v.add...)
		}
		if len(v.remove) > 0 {
			f.add(Wrong, "the delegation has unexpected records at "+subject, "remove at the parent", v.remove...)
		}
	}
	if len(obs.wanted()) == 1 {
		f.add(Warning, "the zone has only one name server, a single point of failure", "run a second director in another network, and add it to zone.ns and the parent")
	}
}

// differences returns the records missing from a delegation and the surplus ones. Only names inside
// the zone need glue.
func differences(zone string, want, have hosts) (add, remove []string) {
	lines := func(h hosts) map[string]bool {
		out := map[string]bool{}
		for name, addrs := range h {
			out[fmt.Sprintf("%s 3600 IN NS %s", zone, name)] = true
			for _, addr := range addrs {
				if dns.IsSubDomain(zone, name) {
					out[Glue(name, addr)] = true
				}
			}
		}
		return out
	}
	wanted, there := lines(want), lines(have)
	add = slices.DeleteFunc(slices.Sorted(maps.Keys(wanted)), func(line string) bool { return there[line] })
	remove = slices.DeleteFunc(slices.Sorted(maps.Keys(there)), func(line string) bool { return wanted[line] })
	return add, remove
}

// Glue returns the parent's record for one address of a name server, whose name is absolute.
func Glue(name string, addr netip.Addr) string {
	rtype := "A"
	if addr.Is6() {
		rtype = "AAAA"
	}
	return fmt.Sprintf("%s 3600 IN %s %s", name, rtype, addr)
}

func same(a, b hosts) bool { return maps.EqualFunc(a, b, slices.Equal[[]netip.Addr]) }

func bare(name string) string {
	return strings.TrimSuffix(strings.ReplaceAll(name, ".,", ","), ".")
}

func tags(all []*dns.DNSKEY) []int {
	out := make([]int, len(all))
	for i, k := range all {
		out[i] = int(k.KeyTag())
	}
	slices.Sort(out)
	return out
}
