package capacitycap

import (
	"cmp"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// pool is one model in one region.
type pool struct {
	region core.RegionID
	model  core.ModelName
}

// counter tracks one agent's completion count.
type counter struct {
	epoch, completions uint64
	risen              time.Time // when the count last rose
}

// Ledger holds the accounts of all regions. Create it with [New].
type Ledger struct {
	accounts map[pool]Account
	counters map[core.AgentID]map[core.ModelName]counter
	began    time.Time // time of the first report, from which bootstrapPeriod counts
	restored bool

	from, to core.Snapshot // cached input and result of the last Take
}

// New returns a ledger initialized with saved accounts.
func New(accounts []Account) *Ledger {
	l := &Ledger{accounts: map[pool]Account{}, counters: map[core.AgentID]map[core.ModelName]counter{}, restored: len(accounts) > 0}
	for _, a := range accounts {
		l.accounts[pool{a.Region, a.Model}] = a
	}
	return l
}

// Accounts returns all accounts, sorted by region and model.
func (l *Ledger) Accounts() []Account {
	out := make([]Account, 0, len(l.accounts))
	for _, a := range l.accounts {
		out = append(out, a)
	}
	slices.SortFunc(out, func(a, b Account) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Model, b.Model))
	})
	return out
}

// same compares snapshots by identity, which suffices because they are immutable.
func same(a, b core.Snapshot) bool {
	return len(a.Reports) == len(b.Reports) && (len(a.Reports) == 0 || &a.Reports[0] == &b.Reports[0])
}

// maxModels bounds the accounts kept for models that a region no longer lists, so a compromised region cannot grow
// the ledger without limit.
const maxModels = 256

// retainUnlisted copies unexpired accounts of unlisted models into accounts, so that they survive agent restarts.
func (l *Ledger) retainUnlisted(accounts map[pool]Account, now time.Time) {
	listed := map[core.RegionID]int{}
	for p := range accounts {
		listed[p.region]++
	}
	for _, a := range l.Accounts() {
		p := pool{a.Region, a.Model}
		if _, known := accounts[p]; !known && a.Day > dayOf(now)-days && listed[p.region] < maxModels {
			accounts[p] = a
			listed[p.region]++
		}
	}
}

// Take updates the accounts from s and returns s with each region's slots capped at its trusted capacity.
func (l *Ledger) Take(s core.Snapshot, now time.Time) core.Snapshot {
	if l.to.Reports != nil && same(s, l.from) {
		return l.to
	}
	if l.began.IsZero() && len(s.Reports) > 0 {
		l.began = now
	}
	work := l.work(s, now)
	accounts := make(map[pool]Account, len(work))
	capped := false
	for p, w := range work {
		a, known := l.accounts[p]
		if !known {
			a = Account{Region: p.region, Model: p.model}
		}
		a = a.Next(w, now)
		if !l.restored && now.Sub(l.began) < bootstrapPeriod {
			a = a.grant(w.Claimed, now)
		}
		accounts[p] = a
		capped = capped || w.Claimed > a.Granted
	}
	l.retainUnlisted(accounts, now)
	l.accounts = accounts
	l.from, l.to = s, s
	if capped {
		l.to = l.cap(s)
	}
	return l.to
}

// work merges the agents' reports by region and model.
func (l *Ledger) work(s core.Snapshot, now time.Time) map[pool]Work {
	out := map[pool]Work{}
	counters := make(map[core.AgentID]map[core.ModelName]counter, len(s.Reports))
	for _, r := range s.Reports {
		before := l.counters[r.Status.Agent]
		after := make(map[core.ModelName]counter, len(r.Status.Models))
		for i := range r.Status.Models {
			m := &r.Status.Models[i]
			if m.Follows != "" {
				continue // it has its leader's account
			}
			c := counter{epoch: r.Status.Epoch, completions: m.Completions}
			if old, ok := before[m.Name]; ok && old.epoch == c.epoch {
				c.risen = old.risen
				if c.completions > old.completions {
					c.risen = now
				}
			}
			after[m.Name] = c
			p := pool{r.Status.Region, m.Name}
			w := out[p]
			if m.Slots > w.Claimed {
				w.Claimed, w.Pods = m.Slots, m.Pods.Taking()
			}
			w.InFlight += core.Slots(int(m.InFlight))
			w.Queued += core.Slots(int(m.Queued - min(m.Queued, m.LowQueued)))
			w.Completed = w.Completed || !c.risen.IsZero() && now.Sub(c.risen) < completionWindow
			out[p] = w
		}
		counters[r.Status.Agent] = after
	}
	l.counters = counters
	return out
}

// cap limits each region's slots to its trusted capacity. It copies the statuses, because other goroutines read
// them.
func (l *Ledger) cap(s core.Snapshot) core.Snapshot {
	reports := slices.Clone(s.Reports)
	for i := range reports {
		status := *reports[i].Status
		status.Models = slices.Clone(status.Models)
		for j := range status.Models {
			m := &status.Models[j]
			m.Slots = min(m.Slots, l.accounts[pool{status.Region, cmp.Or(m.Follows, m.Name)}].Granted)
		}
		reports[i].Status = &status
	}
	return core.NewSnapshot(reports)
}
