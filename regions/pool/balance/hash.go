package balance

import (
	"math"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Hash sends requests with the same key to the same pod while it has capacity.
// It uses rendezvous hashing (Thaler and Ravishankar, 1998) weighted by slots,
// so losing a pod moves only that pod's keys. Loads are bounded (Mirrokni,
// Thorup and Zadimoghaddam, 2016): above 1.25 times the mean load, a hot key
// overflows to its next choice.
type Hash struct {
	// Key returns the hash of the request's affinity key. Requests without one
	// use [LeastConnections].
	Key func(core.Query) (key uint64, has bool)
}

func clientKey(r core.Query) (uint64, bool) {
	a := r.Client.As16() // IPv4 is mapped into IPv6
	return xxhash.Sum64(a[:]), r.Client.IsValid()
}

func uriKey(r core.Query) (uint64, bool) { return xxhash.Sum64String(r.URI), r.URI != "" }

func affinityKey(r core.Query) (uint64, bool) {
	return xxhash.Sum64String(r.Affinity), r.Affinity != ""
}

// boundNum/boundDen limits a pod's load to 5/4 of the mean load (1 + ε in the paper by Mirrokni et
// al.). This keeps nine in ten keys on their preferred pod and the longest queue short.
const boundNum, boundDen = 5, 4

// Select implements [Selector].
func (h Hash) Select(now time.Time, req core.Query, among []Candidate) int {
	key, has := h.Key(req)
	if !has {
		return LeastConnections{}.Select(now, req, among)
	}
	inFlight, slots := int64(1), int64(0) // including this request
	for i := range among {
		inFlight += int64(among[i].ModelInFlight)
		slots += int64(among[i].ModelSlots)
	}
	best, top := -1, math.Inf(-1)
	for i := range among {
		c := &among[i]
		// share is the most requests that this pod may have: the mean requests per slot, times the
		// pod's slots, times the 5/4 bound, rounded up.
		share := (inFlight*int64(c.ModelSlots)*boundNum + slots*boundDen - 1) / (slots * boundDen)
		if int64(c.ModelInFlight)+1 > share {
			continue
		}
		if s := score(key, c); s > top {
			best, top = i, s
		}
	}
	if best < 0 { // rounding left every pod at its limit
		return LeastConnections{}.Select(now, req, among)
	}
	return best
}

// score returns the weighted rendezvous score -slots / ln(u), with u uniform in
// (0, 1). Each pod wins in proportion to its slots.
func score(key uint64, c *Candidate) float64 {
	var d xxhash.Digest
	d.ResetWithSeed(key)
	_, _ = d.WriteString(string(c.Pod)) // never fails
	u := (float64(d.Sum64()>>11) + 0.5) / (1 << 53)
	return -float64(c.ModelSlots) / math.Log(u)
}
