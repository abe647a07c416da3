package gateway

import (
	"net/http"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/accounts"
)

// reservation lets the queue reserve a request's tokens and their cost when the request gets a slot. It implements
// [core.Quota].
type reservation struct {
	gateway *Gateway
	inbound *requestState
	key     *keyring.Key
	grant   *accounts.Grant
	price   budget.Price // the highest that the request can meet
	// isFree means that a budget has no room for the request, which may therefore be served only at the price 0.
	isFree atomic.Bool

	last     accounts.Decision // of the latest try
	shown    accounts.Decision // what the response and the reports say; see recorder.allowance
	waitsFor budget.Account    // under which Gateway.waiting counts the request, if at all
}

// Reserve implements [core.Quota]. It applies the limits as they are now.
func (q *reservation) Reserve(now time.Time) core.Reservation {
	if !q.grant.IsReserved() {
		policy := q.gateway.policy.Load()
		t := tariff{q.key, &policy.book}
		payer := q.payerUnder(policy, t)
		if q.last = q.grant.Reserve(now, q.terms(payer)); q.becomesFree(t) {
			q.last = q.grant.Reserve(now, q.terms(payer))
		}
	}
	switch {
	case q.grant.IsReserved():
		q.stopWaiting()
		return core.Reserved
	case q.last.IsFinal():
		return core.LimitUsedUp
	default:
		q.waitFor(budget.Account{Name: q.last.By.Name, IsTeam: q.last.By.IsTeam, User: q.last.By.User})
		return core.LimitBusy
	}
}

// Release implements [core.Quota].
func (q *reservation) Release(now time.Time) { q.grant.Release(now) }

// MaxWait implements [core.Quota].
func (q *reservation) MaxWait() time.Duration { return q.inbound.maxWait }

// Refuse implements [core.Quota].
func (q *reservation) Refuse() (reason, text string, retryAfter time.Duration) {
	q.last.Requests, q.last.Tokens = q.shown.Requests, q.shown.Tokens
	q.shown = q.last
	q.gateway.metrics.limited.WithLabelValues(string(q.last.Exceeded)).Inc()
	return string(q.last.Exceeded), q.last.Text(), q.last.RetryAfter
}

// refusal describes the latest try, which has failed.
func (q *reservation) refusal() *refusal {
	return &refusal{status: http.StatusTooManyRequests, reason: string(q.last.Exceeded), retry: int(q.last.RetryAfter / time.Second), text: q.last.Text()}
}

func (q *reservation) terms(payer accounts.Payer) accounts.Terms {
	return accounts.Terms{Payer: payer, Price: q.price, IsFree: q.isFree.Load()}
}

// payerUnder returns the request's accounts with the limits of a policy, and with the priorities that share each.
func (q *reservation) payerUnder(policy *accessPolicy, t tariff) accounts.Payer {
	p := t.payer(q.inbound.user)
	if policy.keys != nil && policy.keys.Named(q.key.ID) != nil {
		latest := policy.keys.Named(q.key.ID)
		p.Key.Limits = latest.Limits
		if p.User.Name != "" {
			p.User.Limits = latest.UserLimits
		}
	}
	outranked := func(highest core.Class) int { return max(0, int(highest-q.inbound.class)) }
	p.Key.Outranked = outranked(q.key.Class)
	p.User.Outranked = p.Key.Outranked
	if team := q.key.Team; team != "" {
		highest := max(q.key.Class, policy.tokens.HighestClass(team))
		if class, hasKeys := policy.teamClasses[team]; hasKeys {
			highest = max(highest, class)
		}
		p.Team.Outranked = outranked(highest)
	}
	return p
}

// teamClassesOf returns the highest priority among each team's keys. keys may be nil.
func teamClassesOf(keys *keyring.Ring) map[string]core.Class {
	classes := map[string]core.Class{}
	if keys == nil {
		return classes
	}
	for id := range keys.IDs() {
		key := keys.Named(id)
		if highest, isKnown := classes[key.Team]; !isKnown || key.Class > highest {
			classes[key.Team] = key.Class
		}
	}
	return classes
}

// becomesFree keeps a request that a budget has just stopped from costing anything, if it can be served so, and reports
// whether it has done that.
func (q *reservation) becomesFree(t tariff) bool {
	g, inbound := q.gateway, q.inbound
	if !q.last.IsByBudget() || q.isFree.Load() || !g.isFree(inbound, t) {
		return false
	}
	q.isFree.Store(true)
	if q == inbound.reservation {
		inbound.resort.Exclude(func(provider string, model core.ModelName) bool {
			return !g.affords(inbound, provider, inbound.names.Canonical(model))
		})
	}
	return true
}

// changeModel gives up the reservation of a request that has been given another model, which may cost more. q may be nil.
func (q *reservation) changeModel() {
	if q == nil {
		return
	}
	g := q.gateway
	t := g.tariffOf(q.inbound)
	price, _ := g.quote(q.inbound, t)
	isFree := q.isFree.Load() && g.isFree(q.inbound, t)
	if price = price.Max(q.price); price != q.price || isFree != q.isFree.Load() {
		q.price = price
		q.isFree.Store(isFree)
		q.Release(g.opts.Now())
	}
}

// mayStart reports whether the request has its reservation or can get it now. q may be nil.
func (q *reservation) mayStart(now time.Time) bool {
	return q == nil || q.Reserve(now) == core.Reserved
}
