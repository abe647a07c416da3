package totals

import (
	"sync"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// lastUse remembers the result of [Store.LastUse], so that the next call reads only the sheets that have changed.
type lastUse struct {
	mu      sync.Mutex
	days    map[string]*period // by key
	version uint64
}

// LastUse returns the last day on which each key was used, or "" if none of the days that are kept has it.
func (s *Store) LastUse(keys []string) []string {
	_ = s.settle() // reports warn of a failure
	l := &s.lastUse
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.days == nil {
		l.days = map[string]*period{}
	}
	for _, key := range keys {
		if l.days[key] == nil {
			l.days[key] = new(period)
			l.version = 0
		}
	}
	for _, sh := range s.selectSheets(func(sh *sheet) bool { return sh.version > l.version && !sh.Period.isMonth() }) {
		l.version = max(l.version, sh.version)
		_, _, _ = s.read(sh, func(row usage.Row, _ *usage.Lot) { // as above
			if last := l.days[row.Key]; last != nil {
				*last = max(*last, sh.Period)
			}
		})
	}
	days := make([]string, len(keys))
	for i, key := range keys {
		days[i] = string(*l.days[key])
	}
	return days
}
