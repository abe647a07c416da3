package evict

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// workPerWaste is how many seconds a model's requests must run to pay for one second of a needless copy.
	workPerWaste = 33
	// stake is what a running copy is expected to cost if it turns out to be needless.
	stake = overdueSilence
	// maxSaved keeps a long healthy period from paying for a long run of needless copies.
	maxSaved = 10 * time.Minute
)

// Credit is the state of a model's budget for copies.
type Credit uint8

// The states of a budget.
const (
	Ample  Credit = iota
	Staked        // the running copies would use it up, and none has just won
	Spent
)

// Budgets bounds the time that each model spends on needless copies, which are those whose original went on. The zero
// value is ready to use, and it is safe for concurrent use.
type Budgets struct {
	mu     sync.Mutex
	models map[core.ModelName]*budget
}

type budget struct {
	balance time.Duration
	running int
	lastWin time.Time
}

func (b *Budgets) with(model core.ModelName, use func(*budget)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.models == nil {
		b.models = map[core.ModelName]*budget{}
	}
	if b.models[model] == nil {
		b.models[model] = &budget{balance: stake / 2}
	}
	use(b.models[model])
}

// Earn records time for which the model's requests have run.
func (b *Budgets) Earn(model core.ModelName, work time.Duration) {
	b.with(model, func(m *budget) { m.balance = min(m.balance+work/workPerWaste, maxSaved) })
}

// Begin records that a copy has a slot, until [Budgets.End].
func (b *Budgets) Begin(model core.ModelName) {
	b.with(model, func(m *budget) { m.running++ })
}

// End records that a copy has delivered first, if won is set, or has ended otherwise.
func (b *Budgets) End(now time.Time, model core.ModelName, won bool) {
	b.with(model, func(m *budget) {
		m.running--
		if won {
			m.lastWin = now
		}
	})
}

// Waste charges the time for which needless copies have run.
func (b *Budgets) Waste(model core.ModelName, ran time.Duration) {
	b.with(model, func(m *budget) { m.balance -= ran })
}

// Credit returns the state of the model's budget.
func (b *Budgets) Credit(now time.Time, model core.ModelName) Credit {
	credit := Ample
	b.with(model, func(m *budget) {
		switch {
		case m.balance < 0:
			credit = Spent
		case m.balance < time.Duration(m.running)*stake && now.Sub(m.lastWin) >= LongSilence:
			credit = Staked
		}
	})
	return credit
}

// Forget frees the unused budgets of removed models.
func (b *Budgets) Forget(isRemoved func(core.ModelName) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.models, func(name core.ModelName, m *budget) bool { return isRemoved(name) && m.running == 0 })
}
