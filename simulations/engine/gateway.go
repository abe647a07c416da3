package engine

import (
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/admit"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/spill"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// end is what became of a request at a gateway.
type end uint8

const (
	served end = iota + 1
	busy       // refused before it began: no pod, or no room
	broken     // an error instead of an answer, or after the beginning of one
)

// guest is who waits for what a gateway makes of a request: a client, or the gateway of
// the region that has sent it on.
type guest interface {
	first()        // the first byte of the answer leaves the gateway
	ended(how end) // once, at the last
	told(news)     // anything between
}

// news is what is told of a request for the record.
type news struct {
	sent    bool // to a pod
	resumed bool // its stream goes on at another pod
	moved   bool // to region works on it
	region  int
}

// stay is a request's time at one agent.
type stay struct {
	agent   *agent
	guest   guest
	req     regions.Request
	work    work
	begun   time.Time
	search  place.Search
	tries   budget.Tries
	resumes resume.Resumes
	ticket  *admit.Ticket
	over    bool
	slot    int // among the agent's

	// Of the attempt that is under way: a pod, or another region.
	lease *pool.Lease
	pod   *pod
	seq   *gpu.Sequence
	place place.SpillLease
	away  *stay
	began time.Time

	shown   bool // the guest has got the first byte
	made    int  // tokens of the answer that the guest has
	doubted *pool.Lease
}

// work is what a request asks for.
type work struct {
	prompt, answer int // tokens
	streams        bool
	begins         []gpu.Prefix // what the prompt begins with that others do, too
	talk           uint64       // the conversation that it is of, 0 for none
}

// bytesPerToken turns tokens into what gateways count.
const bytesPerToken = 4

// overflow gives out places in other regions, as the agent's adapter does.
type overflow struct {
	*spill.Spiller
	agent *agent
}

// Spill implements place.Spiller.
func (o overflow) Spill(now time.Time, req regions.Request, must bool) (place.SpillLease, bool) {
	lease, ok := o.Spiller.Spill(now, req, must)
	told := o.agent.w.watch.Spilled
	if !ok || told == nil {
		return lease, ok
	}
	out := Spill{Process: o.agent.process(), Source: o.agent.region.spec.Name, To: lease.Region(), Model: req.Model, Guest: req.From != "", Must: must, Counted: o.agent.counted}
	row, _ := o.Row(now, req.Model)
	for _, t := range row.Targets {
		if t.Region == out.To {
			out.Budget = t.Budget
		}
	}
	return &watchedLease{lease, told(out)}, true
}

// watchedLease tells when it ends.
type watchedLease struct {
	place.SpillLease
	ended func()
}

// Done implements place.SpillLease.
func (l *watchedLease) Done(now time.Time, out regions.Outcome) {
	l.SpillLease.Done(now, out)
	l.ended()
}

// enter begins a request at an agent. A guest of another region's has its From.
func (a *agent) enter(req regions.Request, k work, g guest) *stay {
	limits := proxy.DefaultLimits()
	s := &stay{agent: a, guest: g, req: req, work: k, begun: a.w.clock.Time(), slot: len(a.stays)}
	s.search = place.Search{Places: &a.places, Request: &s.req, Rest: limits.Rest}
	s.tries = budget.Tries{Budgets: &a.budgets, Model: req.Model, Replays: limits.Replays, Misses: limits.Misses}
	a.stays = append(a.stays, s)
	a.pool.Arrive(req.Model)
	a.budgets.Begin(s.begun, req.Model)
	if told := a.w.watch.Entered; told != nil {
		told(a.process(), req.Model)
	}
	s.seek()
	return s
}

func (s *stay) now() time.Time { return s.agent.w.clock.Time() }

// after plans something for a while from now, unless the stay is over by then.
func (s *stay) after(d time.Duration, do func()) {
	s.agent.w.clock.After(d, func() {
		if !s.over {
			do()
		}
	})
}

// leave ends the stay of a client that has gone.
func (s *stay) leave() {
	if s.over {
		return
	}
	if s.ticket != nil {
		_ = s.agent.lines.Withdraw(s.now(), s.ticket, admit.Late)
	}
	s.abandon(regions.EndClientGone)
	s.close()
}

// abandon ends the attempt that is under way.
func (s *stay) abandon(how regions.End) {
	if s.away != nil {
		s.away.leave()
		s.away = nil
	}
	if s.place != nil {
		s.place.Done(s.now(), regions.Outcome{End: how, SawBytes: s.shown})
		s.place = nil
	}
	if s.lease != nil {
		if s.seq != nil {
			s.pod.gpu.Drop(s.seq)
		}
		s.release(how)
	}
}

// end ends the stay.
func (s *stay) end(how end) {
	if !s.over {
		s.close()
		s.guest.ended(how)
	}
}

func (s *stay) close() {
	a := s.agent
	s.over, s.ticket = true, nil
	if s.doubted != nil {
		s.doubted.Trust()
	}
	last := len(a.stays) - 1
	a.stays[s.slot], a.stays[last].slot = a.stays[last], s.slot
	a.stays[last], a.stays = nil, a.stays[:last]
	a.budgets.End(s.req.Model)
}

// seek finds a place, waiting for one if need be.
func (s *stay) seek() {
	now, a := s.now(), s.agent
	s.search.Begin(now)
	ticket, err := a.lines.Offer(now, s.search.Queued(now, a.admit.WaitLimit(s.req)), s.begun, s.search.Try, func(_ time.Time, err error) {
		s.ticket = nil
		s.after(0, func() { s.found(err) }) // not from within the lines
	})
	if ticket == nil {
		s.found(err)
		return
	}
	s.ticket = ticket
	if ticket.Polls() {
		a.w.clock.Every(a.w.clock.Now()+a.admit.Poll, a.admit.Poll, func() bool {
			return !a.ended && a.lines.Poll(a.w.clock.Time(), s.req.Model)
		})
	}
	a.w.clock.At(ticket.Due().Sub(clockEpoch), func() {
		if s.ticket == ticket {
			s.ticket = nil
			s.found(a.lines.Withdraw(s.now(), ticket, admit.Late))
		}
	})
}

// found goes where a place was found, or ends the stay if there is none.
func (s *stay) found(err error) {
	to, _ := s.search.Found()
	switch {
	case err != nil || to.None():
		s.refused()
	case to.Pod != nil:
		s.start(to.Pod)
	default:
		s.send(to.Region)
	}
}

// refused is the end of a request that finds no place.
func (s *stay) refused() {
	if s.shown {
		s.end(broken)
		return
	}
	s.end(busy)
}

// leaveOver is the time in which the connections that a row asks to go do so, at a moment
// of its own each, as at the real gateway.
const leaveOver = 30 * time.Second

// asking is a share of a model's connections that is asked to go.
type asking struct {
	share regions.Permille
	since time.Duration
}

// ask takes from a row what share of a model's connections is to go.
func (r *region) ask(m regions.ModelName, share regions.Permille) {
	old := r.asks[m]
	switch {
	case share == 0:
		delete(r.asks, m)
	case old.share == 0:
		r.asks[m] = asking{share, r.w.clock.Now()}
	default:
		r.asks[m] = asking{share, old.since}
	}
}

// leaves reports that a client's connection is to go by now.
func (r *region) leaves(m regions.ModelName, c *client, now time.Duration) bool {
	ask, ok := r.asks[m]
	if !ok || regions.Permille(c.draw) >= ask.share {
		return false
	}
	// Whoever is first by share is not first by time.
	moment := leaveOver * time.Duration(c.unit*2654435761>>22) >> 10
	return now >= ask.since+moment
}
