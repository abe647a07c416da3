package gossip

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/gossip/trust"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

const (
	// wantGrace is how long a status is waited for after its digest: those to whom
	// it is sent directly should have it by then.
	wantGrace = heartbeat
	// wantStale is how old a status must be to be asked for if nothing urgent in it
	// changed. To whom it is sent directly it is never as old, unless the way from
	// its agent is bad.
	wantStale = 4 * heartbeat
	// wantAgain is how long an answer is waited for, above any round trip, and
	// wantTries how many members are asked, one after the other. If half of them miss
	// the status too and a tenth of the packets is lost each way, two of five answer;
	// of eight none does in 2 % of the cases, for which the next digest comes 5 s
	// later.
	wantAgain = 500 * time.Millisecond
	wantTries = 8
	// wantEvery and wantBurst bound what one member asks for, and is answered: 8 at
	// once, then 2 a second, which is 2 kB/s of statuses. So 200 agents that ask for
	// all they hear of cost each of 4 directors 110 kB/s at most.
	wantEvery, wantBurst = 500 * time.Millisecond, 8
	// answerEvery and answerBurst bound what is answered to all together, whoever
	// asks under however many names.
	answerEvery, answerBurst = 5 * time.Millisecond, 200
	// repairEvery is how often it is looked for what to ask for.
	repairEvery = 250 * time.Millisecond
)

// missing is a status that is known by its digest only.
type missing struct {
	origin         string
	region         regions.ID
	epoch, version uint64 // of the digest
	urgent         bool
	due            time.Time
	first, tries   int // who is asked first, of those who can be; how many were
}

// digest takes an accepted digest: if it shows that this member misses something,
// the status is asked for. The digest itself makes no status younger, lest who
// passes it on decide how old a region is beyond what the status's own age says.
func (i *intake) digest(body *wire.Body, d *wire.Digest, now time.Time) {
	origin := body.GetOrigin()
	delete(i.missing, origin)
	m := &missing{
		origin: origin, region: regions.ID(d.GetRegion()), epoch: body.GetEpoch(), version: body.GetVersion(),
		urgent: true, due: now.Add(wantGrace), first: rand.IntN(maxNotes),
	}
	if r := i.store.get(statusSlot(origin)); r != nil {
		if !body.Newer(r.epoch, r.version) {
			return
		}
		m.urgent = r.status == nil || urgencyOf(wire.DigestOf(r.status)) != urgencyOf(d)
		if !m.urgent && now.Sub(r.heard) <= wantStale {
			return
		}
	}
	if len(i.missing) < maxNotes {
		i.missing[origin] = m
	}
}

// repair asks for statuses that are missing, the urgent ones first.
func (i *intake) repair(now time.Time) {
	if len(i.missing) == 0 {
		return
	}
	all := slices.SortedFunc(maps.Values(i.missing), func(a, b *missing) int {
		if a.urgent != b.urgent && a.urgent {
			return -1
		} else if a.urgent != b.urgent {
			return 1
		}
		return cmp.Or(a.due.Compare(b.due), cmp.Compare(a.origin, b.origin))
	})
	for _, m := range all {
		epoch, version := i.store.order(statusSlot(m.origin))
		if cmp.Or(cmp.Compare(epoch, m.epoch), cmp.Compare(version, m.version)) >= 0 || m.tries >= wantTries {
			delete(i.missing, m.origin)
			continue
		}
		if now.Before(m.due) {
			continue
		}
		if !i.asking.AllowN(now, 1) {
			return
		}
		i.ask(m, epoch, version)
		m.tries++
		m.due = now.Add(wantAgain)
	}
}

// ask sends for a status to a member that should have it: to whom it is sent
// directly, or the agent itself. It begins with any and goes on with the next.
func (i *intake) ask(m *missing, epoch, version uint64) {
	all := i.members.pick(func(e *member) bool {
		return e.State == MemberAlive && e.Name != i.opts.Name && (e.Role == RoleDirector || e.Region == m.region)
	})
	if len(all) == 0 {
		return
	}
	slices.SortFunc(all, func(a, b *memberlist.Node) int { return cmp.Compare(a.Name, b.Name) })
	to := all[(m.first+m.tries)%len(all)]
	b, err := wire.EncodeWant(&wire.Want{Origin: m.origin, Epoch: epoch, Version: version, From: i.opts.Name})
	if err != nil {
		i.log.Error("failed to encode status request", "origin", m.origin, "err", err)
		return
	}
	i.metrics.wants.WithLabelValues("asked").Inc()
	i.post(to, "want "+m.origin, message(typeWant, b))
}

// want answers who asks for a status that is held here in a newer version.
func (i *intake) want(content []byte, now time.Time) {
	w, err := wire.DecodeWant(content)
	if err != nil {
		i.refuse(wire.Kind_STATUS, "", trust.Malformed, err)
		return
	}
	k, to := statusSlot(w.GetOrigin()), i.members.find(w.GetFrom())
	r := i.store.get(k)
	if to == nil || r == nil || r.raw == nil || cmp.Or(cmp.Compare(r.epoch, w.GetEpoch()), cmp.Compare(r.version, w.GetVersion())) <= 0 {
		i.metrics.wants.WithLabelValues("unanswered").Inc()
		return
	}
	asker := i.answered[w.GetFrom()]
	if asker == nil {
		if len(i.answered) >= maxNotes {
			clear(i.answered)
		}
		asker = rate.NewLimiter(rate.Every(wantEvery), wantBurst)
		i.answered[w.GetFrom()] = asker
	}
	if !asker.AllowN(now, 1) || !i.answering.AllowN(now, 1) {
		i.metrics.wants.WithLabelValues("refused").Inc()
		return
	}
	m, err := encodeHeld(r.raw, now.Sub(r.heard))
	if err != nil {
		i.log.Error("failed to encode status response", "origin", k.origin, "err", err)
		return
	}
	i.metrics.wants.WithLabelValues("answered").Inc()
	i.post(to, k.lane(), m)
}
