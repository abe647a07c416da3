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

// findings are gathered in the order in which things are to be mended.
type findings struct{ all []Finding }

func (f *findings) ok(format string, args ...any) {
	f.all = append(f.all, Finding{Grade: OK, What: fmt.Sprintf(format, args...)})
}

func (f *findings) add(grade Grade, what, do string, records ...string) {
	f.all = append(f.all, Finding{Grade: grade, What: what, Do: do, Records: records})
}

// judge says what all that was heard means.
func (h *heard) judge(now time.Time) []Finding {
	f := &findings{}
	h.servers(f)
	h.agree(f)
	h.clocks(f, now)
	h.delegation(f)
	h.chain(f)
	for i := range h.regions {
		f.all = append(f.all, h.regions[i].findings(now)...)
	}
	return f.all
}

// good are the servers that answer for the zone.
func (h *heard) good() (out []child) {
	for _, c := range h.children {
		if c.err == nil && c.auth && c.rcode == dns.RcodeSuccess {
			out = append(out, c)
		}
	}
	return out
}

func (c *child) String() string {
	return fmt.Sprintf("%s (%s)", strings.TrimSuffix(c.name, "."), c.addr)
}

// servers looks at each of the zone's servers by itself.
func (h *heard) servers(f *findings) {
	if len(h.children) == 0 {
		f.add(Wrong, "no name server of "+bare(h.zone)+" is known", "pass the director's configuration with --config, or add the delegation at the parent first")
	}
	for _, c := range h.children {
		switch {
		case c.away:
			f.add(Warning, fmt.Sprintf("%v was not queried: this machine has no IPv6 connectivity", &c), "")
		case c.err != nil && c.tcpErr != nil:
			f.add(Wrong, fmt.Sprintf("%v does not answer: %v", &c, c.err), "start that director or open UDP and TCP port 53; if it was decommissioned, remove it from zone.ns and the parent")
		case c.err != nil:
			f.add(Wrong, fmt.Sprintf("%v answers over TCP, but not over UDP: %v", &c, c.err), "open UDP port 53 to all sources")
		case c.rcode != dns.RcodeSuccess || !c.auth:
			f.add(Wrong, fmt.Sprintf("%v is lame: it answers %s and is not authoritative for %s", &c, dns.RcodeToString[c.rcode], bare(h.zone)), "set its zone.name to "+bare(h.zone)+", or remove it from the delegation")
		case c.tcpErr != nil:
			f.add(Wrong, fmt.Sprintf("%v does not answer over TCP: %v", &c, c.tcpErr), "open TCP port 53 to all sources: large answers require it")
		default:
			f.ok("%v answers over UDP and TCP, serial %d", &c, c.serial)
		}
	}
}

// agree compares the zone's servers with each other and with the configuration.
func (h *heard) agree(f *findings) {
	good := h.good()
	if len(good) == 0 {
		return
	}
	newest := slices.MaxFunc(good, func(a, b child) int { return int(int32(a.serial - b.serial)) }) // RFC 1982
	for _, c := range good {
		switch {
		case c.serial != newest.serial:
			f.add(Wrong, fmt.Sprintf("%v has serial %d but %v has %d", &c, c.serial, &newest, newest.serial), "deploy the same zone section to all directors and increase its serial")
		case !same(c.found, newest.found):
			f.add(Wrong, fmt.Sprintf("%v and %v list different name servers under the same serial", &c, &newest), "deploy the same zone section to all directors and increase its serial")
		case !slices.Equal(tags(c.keys.all), tags(newest.keys.all)):
			f.add(Wrong, fmt.Sprintf("%v has the DNSSEC keys %v but %v has %v", &c, tags(c.keys.all), &newest, tags(newest.keys.all)), "copy the same files into zone.dnssec.key_dir on all directors")
		}
	}
	if h.expected != nil && !same(h.expected, newest.found) {
		f.add(Warning, "the configuration and the running directors list different name servers", "deploy the configuration to all directors; this check compares the parent with the configuration")
	}
}

// clocks looks at the servers' clocks by signatures that they have just made.
func (h *heard) clocks(f *findings, now time.Time) {
	const most = 5 * time.Minute // what all that is signed elsewhere allows, too: cookies, certificates, tokens
	for _, c := range h.good() {
		switch off := c.keys.now.Sub(now).Round(time.Second); {
		case len(c.keys.all) == 0:
		case c.keys.err != nil:
			f.add(Wrong, fmt.Sprintf("%v %v", &c, c.keys.err), "start an agent if none has ever run, because directors deny no names until then; otherwise check the director's log and rhumb_dns_signatures_refused_total")
		case off.Abs() > most:
			f.add(Wrong, fmt.Sprintf("the clock of %v differs from this machine's by %v", &c, off), "run NTP on both: resolvers reject signatures outside their validity period")
		}
	}
}

// wanted is the delegation as it should be: by the configuration, else by the zone itself.
func (h *heard) wanted() hosts {
	if h.expected != nil {
		return h.expected
	}
	if good := h.good(); len(good) > 0 {
		return good[0].found
	}
	return nil
}

// view is what some of the parent's servers say alike.
type view struct {
	who           []string
	found         hosts
	enter, remove []string
}

// views puts the parent's servers together that need the same done.
func (h *heard) views() (out []*view) {
	for _, p := range h.parents {
		if p.err != nil {
			continue
		}
		enter, remove := differences(h.zone, h.wanted(), p.found)
		at := slices.IndexFunc(out, func(v *view) bool { return slices.Equal(v.enter, enter) && slices.Equal(v.remove, remove) })
		if at < 0 {
			at, out = len(out), append(out, &view{found: p.found, enter: enter, remove: remove})
		}
		out[at].who = append(out[at].who, p.who)
	}
	return out
}

// delegation compares what the parent's servers say with what they should.
func (h *heard) delegation(f *findings) {
	if h.parentErr != nil {
		f.add(Wrong, "the parent's name servers were not found: "+h.parentErr.Error(), "choose another resolver with --resolver, or a parent server with --parent")
		return
	}
	for _, p := range h.parents {
		if p.err != nil {
			f.add(Warning, fmt.Sprintf("the parent's server %s does not answer: %v", p.who, p.err), "")
		}
		if len(p.other) > 0 {
			f.add(Wrong, fmt.Sprintf("the parent's server %s has address or CNAME records for %s", p.who, bare(h.zone)), "remove at the parent, because they conflict with the delegation", p.other...)
		}
	}
	if !slices.ContainsFunc(h.parents, func(p parent) bool { return p.err == nil }) {
		f.add(Wrong, "cannot check the delegation: none of the parent's name servers answers", "choose another resolver with --resolver, or a parent server with --parent")
	}
	for _, v := range h.views() {
		who := strings.Join(v.who, ", ")
		if h.wanted() == nil { // all that the parent has may be right
			f.add(Wrong, who+" cannot be checked: no name server of the zone answers", "pass the director's configuration with --config")
			continue
		}
		switch {
		case len(v.found) == 0:
			f.add(Wrong, fmt.Sprintf("%s is not delegated by %s", bare(h.zone), who), "add at the parent", v.enter...)
		case len(v.enter)+len(v.remove) == 0:
			f.ok("%s is delegated to %s by %s", bare(h.zone), bare(strings.Join(v.found.names(), ", ")), who)
		}
		if len(v.found) > 0 && len(v.enter) > 0 {
			f.add(Wrong, "the delegation lacks records at "+who, "add at the parent", v.enter...)
		}
		if len(v.remove) > 0 {
			f.add(Wrong, "the delegation has unexpected records at "+who, "remove at the parent", v.remove...)
		}
	}
	if len(h.wanted()) == 1 {
		f.add(Warning, "the zone has only one name server, a single point of failure", "run a second director in another network, and add it to zone.ns and the parent")
	}
}

// differences are the records that a delegation lacks and those that are too much. Glue is
// needed for names inside the zone.
func differences(zone string, want, have hosts) (enter, remove []string) {
	lines := func(h hosts) map[string]bool {
		out := map[string]bool{}
		for name, addrs := range h {
			out[fmt.Sprintf("%s 3600 IN NS %s", zone, name)] = true
			for _, addr := range addrs {
				if dns.IsSubDomain(zone, name) {
					out[glue(name, addr)] = true
				}
			}
		}
		return out
	}
	wanted, there := lines(want), lines(have)
	for _, l := range slices.Sorted(maps.Keys(wanted)) {
		if !there[l] {
			enter = append(enter, l)
		}
	}
	for _, l := range slices.Sorted(maps.Keys(there)) {
		if !wanted[l] {
			remove = append(remove, l)
		}
	}
	return enter, remove
}

func glue(name string, addr netip.Addr) string {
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
