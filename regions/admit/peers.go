package admit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/regions"
)

// The gateways of a region use the same pods, and each gives the places that its requests free to its own queue. So that
// teams and keys share the region rather than a gateway, the gateways tell each other how many places those hold.

const (
	// maxReported bounds the holdings in a report, which then fits in a packet beside the pods' loads.
	maxReported = 64
	// reportLife is how long a peer's report counts, as for the pods' loads.
	reportLife = 3 * time.Second
)

// A holding is sent as one number. These are its fields, from the highest bits to the lowest.
const (
	modelBits  = 22 // of the name's hash
	classBits  = 2  // counted from the lowest class
	keyBits    = 26 // of the ID's hash
	placesBits = 14
)

func lowBits(n uint64, bits int) uint64 { return n & (1<<bits - 1) }

// holder identifies a team or a key within a class of one model.
type holder uint64

func holderOf(class regions.Class, key string) holder {
	return holder(lowBits(uint64(class-regions.ClassLow), classBits)<<keyBits | lowBits(xxhash.Sum64String(key), keyBits))
}

// inTeam stands in the place of the class for a key in a team, whose other bits then hash the team and the key. Earlier
// releases take it for a class above all others, and so ignore it.
const inTeam = 1<<classBits - 1

// keyInTeam returns the holder for a key of the team h.
func (h holder) keyInTeam(key string) holder {
	const half = keyBits / 2
	team := lowBits(uint64(h)+uint64(h>>keyBits), half)
	return holder(inTeam<<keyBits | team<<half | lowBits(xxhash.Sum64String(key), half))
}

func (h holder) isInTeam() bool { return h>>keyBits == inTeam }

func (h holder) isTeammateOf(key holder) bool { return h>>(keyBits/2) == key>>(keyBits/2) }

func (h holder) class() regions.Class { return regions.ClassLow + regions.Class(h>>keyBits) }

// holding is the number of places that a holder has of a model.
type holding uint64

func modelHash(m regions.ModelName) uint64 { return lowBits(xxhash.Sum64String(string(m)), modelBits) }

func newHolding(model regions.ModelName, h holder, places int) holding {
	owner := modelHash(model)<<(classBits+keyBits) | uint64(h)
	return holding(owner<<placesBits | uint64(min(places, 1<<placesBits-1)))
}

func (h holding) model() uint64  { return uint64(h) >> (classBits + keyBits + placesBits) }
func (h holding) holder() holder { return holder(lowBits(uint64(h)>>placesBits, classBits+keyBits)) }
func (h holding) places() int    { return int(lowBits(uint64(h), placesBits)) }

// Holdings returns the largest holdings of teams and keys, for [Lines.SetPeer] in the region's other gateways. It leaves out
// models that have never had a queue.
func (ls *Lines) Holdings() []uint64 {
	var all []uint64
	for model, l := range ls.byModel {
		for _, key := range l.classes.holders {
			if key.placesHere() > 0 {
				all = append(all, uint64(newHolding(model, key.holder, key.placesHere())))
			}
		}
	}
	slices.SortFunc(all, func(a, b uint64) int {
		return cmp.Or(cmp.Compare(holding(b).places(), holding(a).places()), cmp.Compare(a, b))
	})
	return all[:min(len(all), maxReported)]
}

// peerReport is another gateway's latest result of [Lines.Holdings].
type peerReport struct {
	holdings []uint64
	received time.Time
}

// SetPeer replaces the holdings of another gateway of the region. They expire after three seconds.
func (ls *Lines) SetPeer(now time.Time, gateway string, holdings []uint64) {
	ls.peers[gateway] = peerReport{holdings, now}
	ls.peerChanges++
	ls.expirePeers(now)
}

func (ls *Lines) expirePeers(now time.Time) {
	before := len(ls.peers)
	maps.DeleteFunc(ls.peers, func(_ string, r peerReport) bool { return now.Sub(r.received) > reportLife })
	if len(ls.peers) < before {
		ls.peerChanges++
	}
}

// elsewhere is what the teams and keys hold of one model at the region's other gateways.
type elsewhere struct {
	places      map[holder]int
	gateways    int
	peerChanges uint64 // as of which it was summed
}

// sumPeers brings a model's figures up to date.
func (ls *Lines) sumPeers(now time.Time, model regions.ModelName, l *queue) {
	e := &l.elsewhere
	ls.expirePeers(now)
	if e.peerChanges == ls.peerChanges {
		return
	}
	*e = elsewhere{places: map[holder]int{}, gateways: len(ls.peers), peerChanges: ls.peerChanges}
	hash := modelHash(model)
	for _, report := range ls.peers {
		for _, sent := range report.holdings {
			if h := holding(sent); h.model() == hash {
				e.places[h.holder()] += h.places()
			}
		}
	}
	for _, key := range l.classes.holders {
		if away := e.places[key.holder]; away != key.away {
			key.away = away
			key.apply(now, change{})
		}
	}
}

// isOwed returns [Line.Owed] for a queued request: whether this gateway has less than half its part of the places that
// should pass to the request.
func (l *queue) isOwed(t *Ticket) bool {
	e := &l.elsewhere
	if len(e.places) == 0 {
		return false
	}
	var here, there int
	for h, places := range e.places {
		if l.yieldsTo(t, h, places) {
			there += places
		}
	}
	for _, key := range l.classes.holders {
		if key.placesHere() == 0 || !l.yieldsTo(t, key.holder, key.places()) {
			continue
		}
		here += key.placesHere()
		if isCounted := l.yieldsTo(t, key.holder, key.away); !isCounted {
			there += key.away
		}
	}
	return 2*here*e.gateways < there
}

// yieldsTo reports whether a holder with so many places should pass one to a queued request.
func (l *queue) yieldsTo(t *Ticket, h holder, places int) bool {
	key := t.user.parent
	own := key.party()
	switch {
	case h == key.holder:
		return t.namesUser && t.user.held() == 0
	case h.isInTeam() && h.isTeammateOf(key.holder):
		own = key
	case h.isInTeam(), h == own.holder: // a team counts either as a whole or by its keys
		return false
	case h.class() != t.class:
		return h.class() < t.class
	}
	return own.places() == 0 || places > own.places()+1
}

// Holdings is like [Lines.Holdings].
func (a *Admission) Holdings() []uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lines.Holdings()
}

// SetPeer is like [Lines.SetPeer].
func (a *Admission) SetPeer(now time.Time, gateway string, holdings []uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lines.SetPeer(now, gateway, holdings)
}
