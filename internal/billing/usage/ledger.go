package usage

import (
	"cmp"
	"crypto/rand"
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	// keptDays is how many days of totals a ledger keeps. It covers this month and the previous one.
	keptDays = 62
	// maxRows bounds the rows of a ledger, which take about 300 bytes each. A full ledger drops its oldest
	// day, and if it has only one day, counts further keys under otherKey.
	maxRows  = 200_000
	otherKey = "_other"
	// maxPage is the most rows in one Page.
	maxPage = 20_000
)

// PagePath is the HTTP path at which an agent serves a [Page] to directors. The query parameters run
// and version hold the fields of the previous page.
const PagePath = "/usage"

// Page holds the rows of a ledger that have changed since an earlier page.
type Page struct {
	// Ledger identifies the ledger. It survives a restart of the agent if the totals do.
	Ledger string `json:"ledger"`
	// Run changes when the agent restarts, and Version increases with every change during a run.
	Run     string `json:"run,omitempty"`
	Version uint64 `json:"version,omitempty"`
	// Dropped is the latest day that was dropped early because the ledger was full.
	Dropped string `json:"dropped,omitempty"`
	Rows    []Row  `json:"rows"`
	More    bool   `json:"more,omitempty"` // another page follows
}

// Ledger holds one agent's totals per day, key and model. It is safe for concurrent use. Daemons up to release
// 0.4.0 use it; later ones keep their totals on disk.
type Ledger struct {
	id, run string

	mu      sync.Mutex
	days    map[string]map[group]*entry
	size    int
	version uint64
	dropped string
}

type entry struct {
	Row
	version uint64 // the ledger's version at the latest change
}

// NewLedger returns an empty ledger with the given ID, or with a random one if id is empty.
//
// Deprecated: Daemons keep their totals on disk. To sum records, use [Record.Row] and [Query.Sum].
func NewLedger(id string) *Ledger {
	return &Ledger{id: cmp.Or(id, rand.Text()), run: rand.Text(), days: map[string]map[group]*entry{}}
}

// Add adds a record to the totals.
func (l *Ledger) Add(r *Record) {
	row, counts := r.Row()
	if !counts {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := l.touchLocked(row); e != nil {
		e.add(row)
	}
}

// Merge sets the rows that p has, which comes from a ledger with the same ID.
func (l *Ledger) Merge(p Page) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, row := range p.Rows {
		if e := l.touchLocked(row); e != nil && e.Key == row.Key {
			e.Row = row
		}
	}
	l.dropped = max(l.dropped, p.Dropped)
}

// touchLocked returns the entry for a row and marks it as changed. It returns nil if the row's day is
// no longer kept.
func (l *Ledger) touchLocked(row Row) *entry {
	g := row.group()
	g.user = ""
	if l.days[g.day][g] == nil && l.size >= maxRows {
		if oldest := slices.Min(slices.Collect(maps.Keys(l.days))); oldest < g.day {
			l.dropLocked(oldest)
			l.dropped = max(l.dropped, oldest)
		} else {
			g.key = otherKey
		}
	}
	rows := l.days[g.day]
	if rows == nil {
		day, err := time.Parse(time.DateOnly, g.day)
		if err != nil {
			return nil
		}
		l.expireLocked(day)
		rows = map[group]*entry{}
		l.days[g.day] = rows
	}
	e := rows[g]
	if e == nil {
		e = &entry{Row: Row{Day: g.day, Team: g.team, Key: g.key, Model: g.model, Region: g.region}}
		rows[g] = e
		l.size++
	}
	l.version++
	e.version = l.version
	return e
}

func (l *Ledger) dropLocked(day string) {
	l.size -= len(l.days[day])
	delete(l.days, day)
}

func (l *Ledger) expireLocked(now time.Time) {
	first := firstKept(now)
	for day := range l.days {
		if day < first {
			l.dropLocked(day)
		}
	}
}

func firstKept(now time.Time) string { return dayOf(now.UTC().AddDate(0, 0, 1-keptDays)) }

// Expire drops the days that are too old to keep, and reports whether the ledger is then empty.
func (l *Ledger) Expire(now time.Time) (empty bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expireLocked(now)
	return l.size == 0
}

// All returns one page with all rows.
func (l *Ledger) All() Page { return l.page(0, math.MaxInt) }

// Since returns the page that follows the one with the given run and version. For any other run, it
// starts from the beginning.
func (l *Ledger) Since(run string, version uint64) Page {
	if run != l.run {
		version = 0
	}
	return l.page(version, maxPage)
}

// page returns the first limit rows that changed after a version.
func (l *Ledger) page(after uint64, limit int) Page {
	p, changed := l.changed(after)
	if len(changed) > limit {
		slices.SortFunc(changed, func(a, b entry) int { return cmp.Compare(a.version, b.version) })
		changed, p.Version, p.More = changed[:limit], changed[limit-1].version, true
	}
	for _, e := range changed {
		p.Rows = append(p.Rows, e.Row)
	}
	return p
}

// changed returns a page without rows, and copies of the entries that changed after a version.
func (l *Ledger) changed(after uint64) (p Page, changed []entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p = Page{Ledger: l.id, Run: l.run, Version: l.version, Dropped: l.dropped}
	if after == l.version {
		return p, nil
	}
	for _, rows := range l.days {
		for _, e := range rows {
			if e.version > after {
				changed = append(changed, *e)
			}
		}
	}
	return p, changed
}

// Report sums the ledgers as q asks, and warns if q covers days that they no longer have.
func (q Query) Report(now time.Time, ledgers ...*Ledger) Report {
	dropped := ""
	report := q.Sum(func(yield func(Row) bool) {
		for _, l := range ledgers {
			p := l.All()
			dropped = max(dropped, p.Dropped)
			for _, row := range p.Rows {
				if !yield(row) {
					return
				}
			}
		}
	})
	const remedy = "; run rhumb usage on the agents' usage files instead"
	if first := firstKept(now); q.Since < first {
		report.Warnings = append(report.Warnings, "totals from before "+first+" are no longer kept"+remedy)
	}
	if q.Since <= dropped {
		report.Warnings = append(report.Warnings, "there are too many keys to keep all totals, so those up to "+dropped+" are incomplete"+remedy)
	}
	return report
}
