// Package challenges holds the ACME DNS-01 records that members present for their own certificates, and decides which
// names a member may prove. Each member sends its records to every director, so they need no replication, unlike those
// that outside clients put into an [acme.Book].
package challenges

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/acme"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

const (
	// lifetime is how long records are served if their member does not withdraw them. It exceeds the
	// time that a member allows for an order.
	lifetime = 10 * time.Minute
	// maxRecords limits one member's records. A certificate from Let's Encrypt has at most 100 names.
	maxRecords = 100
	// maxShared limits one member's values at a name that all regions prove: one for the name and one for
	// its wildcard. With maxMembers, it keeps one region from making the response too large for the authority.
	maxShared = 2
	// maxMembers limits the agents of one region that have records at the same time.
	maxMembers = 5
	// crowded is the number of values at one name from which further members must wait. Let's Encrypt reads 4,096
	// bytes of a response. Each value takes 56, which leaves 600 for the question and signatures.
	crowded = 60
)

// Zone describes the names that members may serve.
type Zone struct {
	Name string // without a final dot
	// Routed reports whether a host, relative to the zone, may be routed to a region with the given geographies.
	Routed func(host string, geographies []string) bool
}

// Table holds each member's current records. The zero value is empty. It is safe for concurrent use.
type Table struct {
	// Revoked reports whether a certificate has been revoked, which ends its holder's records. It may be nil.
	Revoked func(*fleet.Cert) bool

	mu      sync.Mutex
	members map[memberKey]entry
}

type memberKey struct {
	role           fleet.Role
	holder, member string
}

type entry struct {
	records []acme.Record
	from    *fleet.Cert
	at      time.Time
}

// isLive reports whether an entry's records are still served.
func (t *Table) isLive(e entry, now time.Time) bool {
	revoked := t.Revoked != nil && t.Revoked(e.from)
	return !revoked && now.Sub(e.at) < lifetime
}

// Set replaces the records of a member, who sent them at the given time. It changes nothing if one is not allowed.
func (t *Table) Set(z Zone, from *fleet.Cert, member string, all []gossip.DNSChallenge, at time.Time) error {
	records, err := z.check(from, all, at)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	k := memberKey{from.Role, from.Name, member}
	maps.DeleteFunc(t.members, func(other memberKey, e entry) bool { return other == k || !t.isLive(e, at) })
	if len(records) == 0 {
		return nil
	}
	siblings := 0
	for other := range t.members {
		if other.role == k.role && other.holder == k.holder {
			siblings++
		}
	}
	if siblings >= maxMembers {
		return fmt.Errorf("%d other members of %s %q are ordering certificates", siblings, from.Role, from.Name)
	}
	for _, r := range records {
		if len(t.textsLocked(r.Name, at)) >= crowded {
			return fmt.Errorf("too many members are proving %s.%s at once", r.Name, z.Name)
		}
	}
	if t.members == nil {
		t.members = map[memberKey]entry{}
	}
	t.members[k] = entry{records, from, at}
	return nil
}

// check returns the records, with names relative to the zone, if the certificate's holder may prove all their names.
func (z Zone) check(from *fleet.Cert, all []gossip.DNSChallenge, at time.Time) (records []acme.Record, err error) {
	if len(all) > maxRecords {
		return nil, fmt.Errorf("%d records, at most %d allowed", len(all), maxRecords)
	}
	values := map[string]int{}
	for _, c := range all {
		name, inZone := strings.CutSuffix(c.Name, "."+z.Name)
		if !inZone {
			return nil, fmt.Errorf("%q is not in the zone %s; correct zone.name", c.Name, z.Name)
		}
		if err := (acme.Change{Name: name, Value: c.Value}).Check(); err != nil {
			return nil, err
		}
		values[name]++
		switch limit := z.allowance(from, strings.TrimPrefix(strings.TrimPrefix(name, acme.Label), ".")); {
		case limit == 0:
			return nil, fmt.Errorf("%s %q may not serve %q", from.Role, from.Name, strings.TrimPrefix(c.Name, acme.Label+"."))
		case values[name] > limit:
			return nil, fmt.Errorf("more than %d values for %q", limit, c.Name)
		}
		records = append(records, acme.Record{Name: name, Value: c.Value, At: at.UnixMicro(), Expires: at.Add(lifetime).UnixMicro()})
	}
	return records, nil
}

// allowance returns the number of values that a certificate's holder may present for a host. The apex is "".
func (z Zone) allowance(from *fleet.Cert, host string) int {
	switch from.Role {
	case fleet.RoleDirector:
		if host == "route" || host == from.Name {
			return maxShared
		}
	case fleet.RoleRegion:
		switch {
		case host == from.Name+".region", host == from.Name+".route":
			return maxRecords
		case host == "", z.Routed(host, from.Grant.Geographies):
			return maxShared
		}
	default:
	}
	return 0
}

// All returns the live records, sorted by name.
func (t *Table) All(now time.Time) []acme.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	var out []acme.Record
	for _, e := range t.members {
		if t.isLive(e, now) {
			out = append(out, e.records...)
		}
	}
	slices.SortFunc(out, func(a, b acme.Record) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Value, b.Value)) })
	return out
}

// Texts returns the TXT values of a name relative to the zone, in no particular order.
func (t *Table) Texts(name string, now time.Time) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.textsLocked(name, now)
}

func (t *Table) textsLocked(name string, now time.Time) (values []string) {
	for _, e := range t.members {
		for _, r := range e.records {
			if r.Name == name && t.isLive(e, now) {
				values = append(values, r.Value)
			}
		}
	}
	return values
}
