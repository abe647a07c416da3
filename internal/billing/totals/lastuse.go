package totals

import (
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// lastUse holds the last day of every API key, so that [Store.LastUse] reads only the sheets that have changed, whichever
// keys it is asked for.
type lastUse struct {
	mu      sync.Mutex
	days    map[string]*period // by [keyring.LabelOf], because an issuer may have any number of subjects
	version uint64
}

// LastUse returns the last day on which each API key was used, or "" if none of the days that are kept has it.
func (s *Store) LastUse(keys []string) []string {
	_ = s.settle() // reports warn of a failure
	l := &s.lastUse
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.days == nil {
		l.days = map[string]*period{}
	}
	for _, sh := range s.selectSheets(func(sh *sheet) bool { return sh.version > l.version && !sh.Period.isMonth() }) {
		l.version = max(l.version, sh.version)
		_, _, _ = s.read(sh, func(row usage.Row, _ *usage.Lot) { // as above
			label := keyring.LabelOf(row.Key)
			if last := l.days[label]; last != nil {
				*last = max(*last, sh.Period)
			} else {
				l.days[strings.Clone(label)] = new(sh.Period) // the row's text is that of the whole sheet
			}
		})
	}
	days := make([]string, len(keys))
	for i, key := range keys {
		if last := l.days[key]; last != nil {
			days[i] = string(*last)
		}
	}
	return days
}
