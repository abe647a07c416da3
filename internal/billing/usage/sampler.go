package usage

import (
	"sync"
	"time"
)

// A refusal costs a client almost nothing, so the records of refusals are limited per second. The
// limit for one key and status is lower than the total, so that one flood does not hide the
// refusals of other clients.
const (
	refusalsPerKind   = 100
	refusalsPerSecond = 500
)

// Sampler chooses which refusals get a record. The zero value is ready to use, and it is safe for
// concurrent use.
type Sampler struct {
	mu      sync.Mutex
	second  int64 // the Unix time that kinds and kept refer to
	kinds   map[refusalKind]int
	kept    int
	skipped int
}

type refusalKind struct {
	key    string
	status int
}

// Keep reports whether a refusal should get a record. If so, it also returns how many refusals were
// skipped since the previous one that was kept.
func (s *Sampler) Keep(now time.Time, key string, status int) (skipped int, keep bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Concurrent callers may arrive slightly out of order, so only a larger step back counts as a
	// change of the clock.
	if second := now.Unix(); second > s.second || second < s.second-1 || s.kinds == nil {
		s.second, s.kinds, s.kept = second, map[refusalKind]int{}, 0
	}
	kind := refusalKind{key, status}
	if s.kept >= refusalsPerSecond || s.kinds[kind] >= refusalsPerKind {
		s.skipped++
		return 0, false
	}
	s.kinds[kind]++
	s.kept++
	skipped, s.skipped = s.skipped, 0
	return skipped, true
}
