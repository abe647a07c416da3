package delegation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

// checkChain checks the DNSSEC chain of trust from the parent's DS records to the zone's keys.
func (obs *observations) checkChain(f *findings) {
	good := obs.authoritative()
	at := slices.IndexFunc(obs.parents, func(p parent) bool { return p.err == nil && len(p.found) > 0 })
	if len(good) == 0 || at < 0 {
		return
	}
	for _, p := range obs.parents[at:] {
		if p.err == nil && len(p.found) > 0 && !sameDS(p.ds, obs.parents[at].ds) {
			f.add(Warning, fmt.Sprintf("the parent's servers %s and %s have different DS records", obs.parents[at].server, p.server), "wait for the change to propagate, then check again")
			return
		}
	}
	ds, k := obs.parents[at].ds, good[0].keys
	switch {
	case len(k.all) == 0 && len(ds) == 0:
		f.ok("%s is not signed, and the parent has no DS record", bare(obs.zone))
	case len(k.all) == 0:
		f.add(Wrong, "the parent has DS records, but the zone is not signed: validating resolvers reject all its answers", "remove at the parent immediately", linesOf(ds)...)
	case k.remove && len(ds) == 0:
		f.ok("the parent no longer has a DS record: zone.dnssec can be removed once the record's TTL has expired")
	case k.remove:
		f.add(Wrong, "the zone asks the parent to remove its DS records (zone.dnssec.withdraw)", "remove at the parent", linesOf(ds)...)
	default:
		k.checkDS(f, ds)
	}
}

// checkDS compares the DS records with the keys.
func (k *keys) checkDS(f *findings, ds []*dns.DS) {
	var missing, stale []*dns.DS
	for _, want := range k.wanted {
		if !slices.ContainsFunc(ds, func(have *dns.DS) bool { return sameKey(have, want) }) {
			missing = append(missing, want)
		}
	}
	holds := false
	for _, have := range ds {
		of := func(key *dns.DNSKEY) bool {
			made := key.ToDS(have.DigestType)
			return made != nil && made.KeyTag == have.KeyTag && made.Algorithm == have.Algorithm && strings.EqualFold(made.Digest, have.Digest)
		}
		holds = holds || slices.ContainsFunc(k.signed, of)
		if !slices.ContainsFunc(k.all, of) {
			stale = append(stale, have)
		}
	}
	switch {
	case len(ds) == 0:
		f.add(Warning, "the zone is signed, but the parent has no DS record, so resolvers do not validate it", "add at the parent, one hour after all directors have started signing", linesOf(missing)...)
		return
	case !holds:
		f.add(Wrong, "no DS record at the parent matches a key that signs the zone: validating resolvers reject all its answers", "add at the parent immediately", linesOf(missing)...)
	case len(missing) > 0:
		f.add(Warning, "the parent has no DS record for the successor key yet", "add at the parent", linesOf(missing)...)
	default:
		f.ok("the parent's DS records match the zone's signing keys: %v", tags(k.signed))
	}
	if len(stale) > 0 {
		f.add(Warning, "the parent has DS records for keys that the zone does not publish", "remove at the parent", linesOf(stale)...)
	}
}

// sameKey reports whether two DS records refer to the same key. Digests are compared only if they
// have the same type.
func sameKey(a, b *dns.DS) bool {
	return a.KeyTag == b.KeyTag && a.Algorithm == b.Algorithm && (a.DigestType != b.DigestType || strings.EqualFold(a.Digest, b.Digest))
}

func sameDS(a, b []*dns.DS) bool {
	x, y := linesOf(a), linesOf(b)
	slices.Sort(x)
	slices.Sort(y)
	return slices.Equal(x, y)
}

func linesOf(ds []*dns.DS) []string {
	out := make([]string, len(ds))
	for i, x := range ds {
		out[i] = fmt.Sprintf("%s 3600 IN DS %d %d %d %s", x.Hdr.Name, x.KeyTag, x.Algorithm, x.DigestType, strings.ToUpper(x.Digest))
	}
	return out
}
