package overview

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// maxShownKeys is how many keys of a busy model are named. The rest are summed.
const maxShownKeys = 5

// poolKey identifies a model in a region or, if region is empty, in all.
type poolKey struct{ model, region string }

// Busy returns the keys of each model that is full in one of o's regions: first in the whole fleet, then in those regions.
func Busy(o *adminapi.Overview, from *backends.List) (all []overload.Busy) {
	full := fullPools(o)
	if len(full) == 0 {
		return nil
	}
	parts := map[poolKey][]overload.Holders{}
	running := map[overload.User]int{} // by key, and by user
	claims := map[string]string{}
	caps := map[string]overload.Cap{}
	for _, r := range from.Pressure {
		maps.Copy(claims, r.SubjectClaims)
		maps.Copy(caps, r.Caps)
		for _, m := range r.Models {
			for _, at := range [...]poolKey{{m.Name, ""}, {m.Name, r.Region}} {
				parts[at] = append(parts[at], m.Holders)
			}
			for _, k := range m.Keys {
				running[overload.User{Key: k.ID}] += k.Running
			}
			for _, u := range m.Users {
				running[overload.User{Key: u.Key, Name: u.Name}] += u.Running
			}
		}
	}
	for _, at := range full {
		b := overload.Busy{Model: at.model, Region: at.region, Holders: overload.Sum(maxShownKeys, parts[at]...), Warnings: from.Unreported}
		if len(b.Keys) > 0 && hasQueue(o, at) && hasRivals(b.Holders) {
			// A limit covers all models and regions. This one frees a quarter of what the key or its first user holds.
			id := b.Keys[0].ID
			held := running[overload.User{Key: id}]
			if users := b.UsersOf(id); len(users) > 0 {
				held = running[overload.User{Key: id, Name: users[0].Name}]
			}
			b.Advice, b.Cap = howToCap(id, max(1, held*3/4), caps[id], claims)
		}
		if len(b.Keys) > 0 || len(b.Warnings) > 0 {
			all = append(all, b)
		}
	}
	return all
}

// hasQueue reports whether requests wait for a pool, other than by choice.
func hasQueue(o *adminapi.Overview, at poolKey) bool {
	for region, m := range pools(o, at.model) {
		if m.Queued > m.LowQueued && (at.region == "" || at.region == region) {
			return true
		}
	}
	return false
}

// hasRivals reports whether a cap on the first key or its users would let someone else's requests start sooner. Clients without
// a key cannot be told apart, so they may be rivals.
func hasRivals(h overload.Holders) bool {
	first := h.Keys[0]
	users := h.UsersOf(first.ID)
	hasOtherKeys := h.All().Total() > first.Total()
	hasOtherUsers := len(users) > 0 && first.Total() > users[0].Total()
	return hasOtherKeys || hasOtherUsers || first.ID == ""
}

func fullPools(o *adminapi.Overview) (full []poolKey) {
	for _, r := range o.Regions {
		for _, m := range r.Models {
			isFull := m.Queued > 0 || float64(m.InFlight) >= m.Slots
			repeatsAnother := m.Follows != "" || o.Aliases[m.Name] != ""
			if !isFull || repeatsAnother || m.Pods == 0 || r.Stale {
				continue
			}
			full = append(full, poolKey{m.Name, ""})
			if !o.Standalone {
				full = append(full, poolKey{m.Name, r.ID})
			}
		}
	}
	slices.SortFunc(full, func(a, b poolKey) int { return cmp.Or(cmp.Compare(a.model, b.model), cmp.Compare(a.region, b.region)) })
	return slices.Compact(full)
}

// howToCap returns the command or setting that limits a key's concurrent requests, and a sentence that introduces it.
// claims has each issuer's subject claim.
func howToCap(id string, limit int, own overload.Cap, claims map[string]string) (advice, line string) {
	limit = min(limit, cmp.Or(own.Present, limit)) // queued requests can keep a key above its limit
	issuer, subject, isSubject := strings.Cut(id, ":")
	switch {
	case id == "":
		return "Only a key can be capped. Create one for each client, since all need one from then on",
			fmt.Sprintf("rhumb keys create NAME --concurrent-streams %d", limit)
	case isSubject:
		if strings.HasPrefix(subject, "sha256-") {
			subject = "THE SUBJECT WITH THIS HASH"
		}
		return fmt.Sprintf("To cap %s, put this first in its issuer's grants, with the settings of its present grant (if there is none, add {} last)", mark.Name(id)),
			fmt.Sprintf("{claim: %q, value: %q, limits: {concurrent_streams: %d}}", cmp.Or(claims[issuer], "sub"), subject, limit)
	case strings.Trim(id, "abcdefghijklmnopqrstuvwxyz0123456789-") != "": // no key has this ID, and a shell might interpret it
		return "", ""
	case own.PerUser:
		return "To cap each user of " + mark.Name(id), fmt.Sprintf("rhumb keys limit %s --user-concurrent-streams %d", id, limit)
	default:
		return "To cap " + mark.Name(id), fmt.Sprintf("rhumb keys limit %s --concurrent-streams %d", id, limit)
	}
}

// ifCapped explains why a finding can outlast its remedy.
const ifCapped = "If you have just capped it, wait instead: its queued requests are still served."

// describeFlood names the key that fills a pool and says how to cap it if others wait. It returns "" if no single key does.
func describeFlood(o *adminapi.Overview, at poolKey) string {
	if o.Standalone {
		at.region = ""
	}
	i := slices.IndexFunc(o.Busy, func(b overload.Busy) bool { return at == poolKey{b.Model, b.Region} })
	if i < 0 || len(o.Busy[i].Keys) == 0 {
		return ""
	}
	b := &o.Busy[i]
	top, all := b.Keys[0], b.All()
	// A key of low priority can have a long queue and delay nobody, but it then holds less than half of an equal share.
	holdsSlots := 2*len(b.Keys)*top.Running >= all.Running-b.Others.Running
	if top.ID == "" || 2*top.Total() <= all.Total() || !holdsSlots {
		return ""
	}
	shareOf := func(r overload.Requests) string { return percent(float64(r.Total()) / float64(all.Total())) }
	text := fmt.Sprintf("Key %s has %s of the running and queued requests", mark.Name(top.ID), shareOf(top.Requests))
	if users := b.UsersOf(top.ID); len(users) > 0 {
		text += fmt.Sprintf(", and its user %s has %s", mark.Name(users[0].Name), shareOf(users[0].Requests))
	}
	if b.Cap == "" {
		return text + "."
	}
	return fmt.Sprintf("%s.\n%s: %s\n%s", text, b.Advice, b.Cap, ifCapped)
}
