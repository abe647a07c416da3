package poderrors

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions/tenants/sender"
)

const (
	// Results are kept in periods of ten seconds for five minutes. A period's first maxSenders senders stand for all.
	periodSeconds = 10
	keptPeriods   = 30
	maxSenders    = 32

	// A pod is failing after minFailures that are at least failingPercent of its requests, both overall and in each of
	// minPeriods periods. A fault of 20 s cannot touch that many.
	minFailures    = 5
	failingPercent = 15
	minPeriods     = 4

	// cleanRequests is how many requests show that a pod works.
	cleanRequests = 20
)

func periodOf(t time.Time) uint64 { return uint64(t.Unix()) / periodSeconds }

// counts are numbers of requests. Each is a part of the one before.
type counts struct{ requests, failed, proven int }

func (n counts) plus(m counts) counts {
	return counts{n.requests + m.requests, n.failed + m.failed, n.proven + m.proven}
}

func (n counts) isBad() bool { return n.failed > 0 && 100*n.failed >= failingPercent*n.requests }

type period struct {
	number   uint64
	bySender map[sender.ID]counts
}

// history holds the recent results of one model on one pod.
type history struct {
	periods     [keptPeriods]period
	lastFailure uint64 // number of its period
}

func (h *history) add(number uint64, by sender.ID, r Result) {
	p := &h.periods[number%keptPeriods]
	if p.number < number || p.bySender == nil {
		*p = period{number, map[sender.ID]counts{}}
	}
	n, known := p.bySender[by]
	hasRoom := known || len(p.bySender) < maxSenders
	if p.number != number || !hasRoom {
		return
	}
	n.requests++
	if r != Served {
		n.failed++
	}
	if r == Proven {
		n.proven++
	}
	p.bySender[by] = n
}

// at returns the counts of a period, or nil.
func (h *history) at(number uint64) map[sender.ID]counts {
	if p := &h.periods[number%keptPeriods]; p.number == number {
		return p.bySender
	}
	return nil
}

// judge reports whether the pod is failing in the period now, and returns the requests that show it.
//
// One sender can cause errors with its own requests. Those of the sender with the most therefore count only if they were
// served elsewhere, and not even then if the pod works for all others.
func (h *history) judge(now uint64) (_ counts, isFailing bool) {
	worst := h.worstSender(now)
	var others, proven timeline
	var allOthers counts
	for age := range uint64(keptPeriods) {
		for by, n := range h.at(now - age) {
			proven[age] = proven[age].plus(counts{requests: n.requests, failed: n.proven})
			if by != worst {
				others[age] = others[age].plus(n)
				allOthers = allOthers.plus(n)
			}
		}
	}
	if allOthers.failed == 0 && allOthers.requests >= cleanRequests {
		return counts{}, false
	}
	if n, isFailing := proven.judge(); isFailing {
		return n, true
	}
	return others.judge()
}

func (h *history) worstSender(now uint64) (worst sender.ID) {
	failed := map[sender.ID]int{}
	for age := range uint64(keptPeriods) {
		for by, n := range h.at(now - age) {
			failed[by] += n.failed
		}
	}
	for by, n := range failed {
		winsTie := n == failed[worst] && by > worst
		if n > failed[worst] || winsTie {
			worst = by
		}
	}
	return worst
}

// timeline has the counts of each period, newest first.
type timeline [keptPeriods]counts

// judge returns the counts of the longest time up to now in which the pod was failing, unless it has recovered.
func (t *timeline) judge() (longest counts, isFailing bool) {
	var sum counts
	badPeriods := 0
	for age, n := range t {
		if hasRecovered := badPeriods == 0 && age >= minPeriods && sum.requests >= cleanRequests; hasRecovered {
			break
		}
		sum = sum.plus(n)
		if !n.isBad() {
			continue
		}
		badPeriods++
		if badPeriods >= minPeriods && sum.failed >= minFailures && sum.isBad() {
			longest, isFailing = sum, true
		}
	}
	return longest, isFailing
}
