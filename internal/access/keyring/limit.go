package keyring

import (
	"cmp"
	"math"
	"sync"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
)

// Limiter enforces per-key rate limits.
type Limiter struct {
	limits map[string]*limit
	// others holds the state of keys that are not in the Ring, such as those made from JSON Web Tokens.
	others *lru.Cache[string, *limit]
}

// maxOthers bounds Limiter.others. The key that was used least recently is forgotten first, which gives
// it its full burst again.
const maxOthers = 1 << 16

// limit is one key's limiter. tat is the theoretical arrival time of the
// generic cell rate algorithm (GCRA), in Unix ns: the time at which the key has
// its full burst available again.
type limit struct {
	mu           sync.Mutex
	apart, slack int64 // interval between requests and burst tolerance with which tat was computed, in ns
	tat          int64
}

// NewLimiter returns a Limiter for r. If previous is not nil, keys inherit their state from it. A
// changed rate applies immediately.
func NewLimiter(r *Ring, previous *Limiter) *Limiter {
	if previous == nil {
		previous = new(Limiter)
		previous.others, _ = lru.New[string, *limit](maxOthers) // fails only for a size below 1
	}
	l := &Limiter{limits: make(map[string]*limit, len(r.keys)), others: previous.others}
	for id, k := range r.keys {
		if k.Rate != 0 {
			l.limits[id] = cmp.Or(previous.limits[id], new(limit))
		}
	}
	return l
}

// gcraParams converts a rate and burst to the interval between requests and the tolerance for early
// ones.
func gcraParams(rate float64, burst int) (apart, slack int64) {
	if burst == 0 {
		burst = max(1, int(math.Ceil(rate)))
	}
	apart = max(1, int64(math.Round(float64(time.Second)/rate)))
	return apart, apart * int64(burst-1)
}

// Admit charges one request to a key. If the key is over its limit, it returns the delay until
// the next request is allowed.
func (l *Limiter) Admit(k *Key, now time.Time) (wait time.Duration, ok bool) {
	if k.Rate == 0 {
		return 0, true
	}
	x := l.limits[k.ID]
	if x == nil {
		x = l.other(k.ID)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	apart, slack := gcraParams(k.Rate, k.Burst)
	if debt := x.tat - now.UnixNano(); debt > 0 && (apart != x.apart || slack != x.slack) {
		// The key owes the same number of requests at its new rate, but no more than its new burst.
		x.tat = now.UnixNano() + int64(min(float64(debt)/float64(x.apart)*float64(apart), float64(slack+apart)))
	}
	var early int64
	x.apart, x.slack = apart, slack
	x.tat, early = admit(x.tat, now.UnixNano(), apart, slack)
	return time.Duration(early), early == 0
}

// other returns the state of a key that is not in the Ring.
func (l *Limiter) other(id string) *limit {
	if x, ok := l.others.Get(id); ok {
		return x
	}
	x := new(limit)
	if earlier, ok, _ := l.others.PeekOrAdd(id, x); ok {
		return earlier
	}
	return x
}

// admit implements the virtual scheduling form of the generic cell rate
// algorithm (ITU-T I.371, annex A). tat is the time at which the next request
// is due, apart the interval between requests, and slack how early a request
// may arrive. It returns the new tat, and the remaining delay or 0 if the
// request is admitted.
func admit(tat, now, apart, slack int64) (next, early int64) {
	if early = tat - slack - now; early > 0 {
		return tat, early
	}
	return max(tat, now) + apart, 0
}
