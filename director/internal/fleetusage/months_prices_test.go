package fleetusage

import (
	"fmt"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// rightPrice is what the models with a wrong or late price should have cost from the start.
var rightPrice = budget.Price{Input: 7e6, Cached: 1e6, Output: 21e6}

// mistakes is the operator's part of TestTwoMonths.
type mistakes struct {
	book    budget.Book
	heard   map[core.RegionID]budget.Book // a region that is cut off keeps its old one
	items   []budget.Item
	since   time.Time // of the last item's mistake; zero once it is corrected
	rounder budget.Rounder
	stale   int // requests at a wrong price after its correction
}

// errOrCorrect corrects the operator's mistake, or else adds a model whose price is missing or in the wrong unit.
func (m *months) errOrCorrect() {
	m.book = m.book.Clone()
	if !m.since.IsZero() {
		item := m.items[len(m.items)-1]
		m.book.Prices[item] = rightPrice
		budget.Correct(&m.book, budget.CorrectionsOf(&m.book).Next(item, rightPrice, m.since, m.time))
		m.since = time.Time{}
		return
	}
	item := budget.Item{Model: core.ModelName(fmt.Sprint("model-", len(m.items)))}
	m.items = append(m.items, item)
	m.since = m.time
	if len(m.items)%2 == 0 {
		m.book.Prices[item] = budget.Price{Input: 7e9, Cached: 1e9, Output: 21e9}
	}
}

func (m *months) repriceInPartition() {
	m.partition()
	m.errOrCorrect()
}

func (m *months) repriceInRestarts() {
	m.errOrCorrect()
	m.restartMachine()
	m.rollOutWithDirector()
}

// serveNewestModel records a request at the price that the agent knows, and expects it to be billed at the right one.
func (m *months) serveNewestModel(a *testAgent, r usage.Record) {
	if a.Region != m.cutOff {
		m.heard[a.Region] = m.book
	}
	if len(m.items) == 0 {
		return
	}
	book, newest := m.heard[a.Region], m.items[len(m.items)-1:]
	price, basis := budget.BasisOf(&book, newest)
	r.Model = string(newest[0].Model)
	r.Cached = r.Input / 3
	r.Pricing = basis
	r.Cost = m.rounder.Cost(r.Key, price, r.Tokens)
	m.serve(a, r)
	m.served[len(m.served)-1].Cost = usage.Money(7*(r.Input-r.Cached) + r.Cached + 21*r.Output)
	if m.since.IsZero() && price != rightPrice {
		m.stale++
	}
}
