package admit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// The gateways of a region use the same pods, and each gateway gives the slots that its requests free to its own queue.
// Teams and keys should get fair shares of the whole region, not of each gateway, so the gateways report to each other how
// many places each team and key holds.

const (
	// maxReported is the most holdings in one report to the peers, so that the report fits in a packet together with the
	// pods' loads.
	maxReported = 64
	// reportLife is how long a peer's report stays valid. The peers' reports of the pods' loads expire after the same time.
	reportLife = 3 * time.Second
)

// A holding is sent as one 64-bit number. These are the widths of its fields, from the highest bits to the lowest.
const (
	modelBits  = 22 // part of the hash of the model's name
	classBits  = 2  // the priority class, counted from the lowest
	keyBits    = 26 // part of the hash of the key's ID or the team's name
	placesBits = 14
)

func lowBits(n uint64, bits int) uint64 { return n & (1<<bits - 1) }

// holder identifies a team or a key within one class of a model. It packs the class and a hash of the team's name or the
// key's ID.
type holder uint64

func holderOf(class core.Class, key string) holder {
	return holder(lowBits(uint64(class-core.ClassLow), classBits)<<keyBits | lowBits(xxhash.Sum64String(key), keyBits))
}

// inTeam is the value of a holder's class bits that marks a key which belongs to a team. The holder's other bits are then
// hashes of the team and of the key.
const inTeam = 1<<classBits - 1

// keyInTeam returns the holder for the given key of the team h.
func (h holder) keyInTeam(key string) holder {
	const half = keyBits / 2
	team := lowBits(uint64(h)+uint64(h>>keyBits), half)
	return holder(inTeam<<keyBits | team<<half | lowBits(xxhash.Sum64String(key), half))
}

func (h holder) isInTeam() bool { return h>>keyBits == inTeam }

func (h holder) isTeammateOf(key holder) bool { return h>>(keyBits/2) == key>>(keyBits/2) }

func (h holder) class() core.Class { return core.ClassLow + core.Class(h>>keyBits) }

// holding packs a model, a holder and the number of places that the holder has for that model at one gateway.
type holding uint64

func modelHash(m core.ModelName) uint64 { return lowBits(xxhash.Sum64String(string(m)), modelBits) }

func newHolding(model core.ModelName, h holder, places int) holding {
	owner := modelHash(model)<<(classBits+keyBits) | uint64(h)
	return holding(owner<<placesBits | uint64(min(places, 1<<placesBits-1)))
}

func (h holding) model() uint64  { return uint64(h) >> (classBits + keyBits + placesBits) }
func (h holding) holder() holder { return holder(lowBits(uint64(h)>>placesBits, classBits+keyBits)) }
func (h holding) places() int    { return int(lowBits(uint64(h), placesBits)) }

// Holdings returns how many places the teams and keys with the most places hold at this gateway, encoded for
// [Queues.SetPeer] in the region's other gateways. It leaves out models that have never had a queue.
func (ls *Queues) Holdings() []uint64 {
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

// peerReport is another gateway's latest result of [Queues.Holdings].
type peerReport struct {
	holdings []uint64
	received time.Time
}

// SetPeer replaces the holdings of another gateway of the region with that gateway's latest result of [Queues.Holdings], so
// that teams and keys get fair shares of the whole region. The holdings expire after three seconds.
func (ls *Queues) SetPeer(now time.Time, gateway string, holdings []uint64) {
	ls.peers[gateway] = peerReport{holdings, now}
	ls.peerChanges++
	ls.expirePeers(now)
}

func (ls *Queues) expirePeers(now time.Time) {
	before := len(ls.peers)
	maps.DeleteFunc(ls.peers, func(_ string, r peerReport) bool { return now.Sub(r.received) > reportLife })
	if len(ls.peers) < before {
		ls.peerChanges++
	}
}

// elsewhere holds the number of places that each team and key has for one model at the region's other gateways.
type elsewhere struct {
	places      map[holder]int
	gateways    int
	peerChanges uint64 // Lines.peerChanges when places was summed; if the two differ, places is out of date
}

// sumPeers recomputes l.elsewhere and each share's places at other gateways, if the peers' reports have changed since the
// last call. l is the queue of model.
func (ls *Queues) sumPeers(now time.Time, model core.ModelName, l *queue) {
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

// isOwed reports whether the queued request t is due a slot that another gateway holds ([Line.Owed]). It considers the
// places of all holders that in fairness should give up a place for t. It reports true if this gateway has fewer than half
// as many of those places as the average peer, so that few of them will be freed here.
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

// yieldsTo reports whether fairness requires the holder h, which has the given number of places, to give up a place for the
// queued request t.
func (l *queue) yieldsTo(t *Ticket, h holder, places int) bool {
	key := t.user.parent
	own := key.party()
	switch {
	case h == key.holder:
		return t.namesUser && t.user.held() == 0
	case h.isInTeam() && h.isTeammateOf(key.holder):
		own = key
	case h.isInTeam(), h == own.holder: // a team counts either as a whole or by its keys, never both
		return false
	case h.class() != t.class:
		return h.class() < t.class
	}
	return own.places() == 0 || places > own.places()+1
}

// Holdings returns how many places the teams and keys hold at this gateway, encoded for its peers; see [Queues.Holdings].
func (a *Admission) Holdings() []uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queues.Holdings()
}

// SetPeer records how many places the teams and keys hold at another gateway; see [Queues.SetPeer].
func (a *Admission) SetPeer(now time.Time, gateway string, holdings []uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.queues.SetPeer(now, gateway, holdings)
}
