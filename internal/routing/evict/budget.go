package evict

import (
	"maps"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// A model earns one second of budget for needless copies for every workPerWaste seconds that its requests run.
	workPerWaste = 33
	// stake is the budget reserved for each running copy: what it is expected to cost if it turns out to be needless.
	stake = overdueSilence
	// maxSaved caps the budget, so that a long healthy period does not pay for a long run of needless copies.
	maxSaved = 10 * time.Minute
)

// Credit is the state of a model's budget for copies.
type Credit uint8

// The states of a budget.
const (
	Ample  Credit = iota
	Staked        // the running copies would use it up if they were needless, and no copy has recently beaten its original
	Spent
)

// Budgets bounds the time that each model spends on needless copies: those whose original attempt went on after all. The zero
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

// Earn adds to the model's budget, for time that its requests have run.
func (b *Budgets) Earn(model core.ModelName, work time.Duration) {
	b.with(model, func(m *budget) { m.balance = min(m.balance+work/workPerWaste, maxSaved) })
}

// Begin records that a copy has a slot, until [Budgets.End].
func (b *Budgets) Begin(model core.ModelName) {
	b.with(model, func(m *budget) { m.running++ })
}

// End records that a copy no longer runs beside its original. won means that it delivered output first.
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
