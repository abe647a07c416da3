package engine

import (
	"errors"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/budget"
	"github.com/rhumb-lb/rhumb/regions/proxy/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
)

// start sends the request to a pod.
func (s *stay) start(lease *pool.Lease) {
	a := s.agent
	s.lease, s.began, s.pod = lease, s.now(), a.region.pod(lease.Pod().ID)
	if s.req.From != "" {
		a.guests.Add(s.began, s.req.Model, s.req.From, 1)
	}
	p := s.pod
	if p == nil || p.state == dead || p.state == loading || p.state == ending {
		s.after(0, s.missed)
		return
	}
	p.stays = append(p.stays, s)
	s.guest.told(news{sent: true})
	if a.w.net.Chance(p.fails) {
		s.after(failing, func() { s.failed(lease) })
		return
	}
	seq := &gpu.Sequence{
		Prompt: s.work.prompt + s.made, Answer: max(1, s.work.answer-s.made), Begins: s.work.begins, Talk: s.work.talk,
	}
	seq.First = func() {
		if s.seq == seq {
			s.wrote()
		}
	}
	seq.Done = func() {
		if s.seq == seq {
			s.finished()
		}
	}
	s.seq = seq
	p.gpu.Add(seq)
}

// failing is how long a pod takes to answer with an error.
const failing = 5 * time.Millisecond

// wrote is the first byte of a pod's answer. One in one piece has it when all is made.
func (s *stay) wrote() {
	if s.work.streams {
		s.lease.Began(s.now(), s.now().Sub(s.began), s.work.prompt*bytesPerToken)
		s.show()
	}
}

func (s *stay) show() {
	if s.doubted != nil {
		s.convict()
	}
	if !s.shown {
		s.shown = true
		s.guest.first()
	}
}

// convict blames the pod whose error another has no reason for: it was not the request's own.
func (s *stay) convict() {
	s.doubted.Blame(s.now())
	s.doubted = nil
	s.agent.budgets.Right(s.now(), s.req.Model)
	if told := s.agent.w.watch.Repeated; told != nil {
		told(Repeat{Process: s.agent.process(), Model: s.req.Model, How: budget.Failed, Right: true})
	}
}

// finished is the end of a pod's answer.
func (s *stay) finished() {
	p := s.pod
	s.release(regions.EndServed)
	s.agent.saw(p, regions.SawServed)
	s.show()
	s.end(served)
}

// release gives the pod back.
func (s *stay) release(how regions.End) {
	out := regions.Outcome{
		End: how, Took: s.now().Sub(s.began), SawBytes: s.shown, Prompt: s.work.prompt * bytesPerToken,
		Answer: s.work.answer * bytesPerToken, Parts: s.work.streams,
	}
	if how == regions.EndServed {
		out.TTFT = out.Took // where the answer came in parts the pool was told before
	}
	s.search.Ran(out.Took, s.shown && s.seq != nil)
	lease, p := s.lease, s.pod
	s.lease, s.seq, s.pod = nil, nil, nil
	if p != nil {
		if i := slices.Index(p.stays, s); i >= 0 {
			p.stays = slices.Delete(p.stays, i, i+1)
		}
	}
	lease.Done(s.now(), out)
	if s.req.From != "" {
		s.agent.guests.Add(s.now(), s.req.Model, s.req.From, -1)
	}
}

// missed is an attempt that could not be sent: the pod took no connection.
func (s *stay) missed() {
	if s.lease == nil {
		return
	}
	p, id := s.pod, s.lease.Pod().ID
	was := budget.Attempt{How: budget.Unwritten, Resendable: true}
	sight := regions.SawRefused
	if p != nil && p.state == ending {
		was.How, sight = budget.Draining, regions.SawClosed
	}
	s.release(regions.EndPodLost)
	if p != nil {
		s.agent.saw(p, sight)
	}
	s.search.Avoid(id, false)
	s.again(was)
}

// again makes another attempt after one that ended so, if one may follow.
func (s *stay) again(was budget.Attempt) {
	was.Repeatable, was.Shown = s.tries.Repeatable(), s.shown
	if s.repeats(was) {
		s.seek()
		return
	}
	s.refused()
}

// repeats asks the budgets for another attempt.
func (s *stay) repeats(was budget.Attempt) bool {
	ok := s.tries.Again(s.now(), was)
	if told := s.agent.w.watch.Repeated; ok && told != nil {
		running := 0
		for _, other := range s.agent.stays {
			if other.req.Model == s.req.Model {
				running++
			}
		}
		told(Repeat{Process: s.agent.process(), Model: s.req.Model, How: was.How, Running: running})
	}
	return ok
}

// failed is an answer that is an error. One other pod is asked, so that the request's own
// fault is told from the pod's.
func (s *stay) failed(lease *pool.Lease) {
	if s.lease != lease {
		return
	}
	p := s.pod
	s.release(regions.EndFailed)
	was := budget.Attempt{How: budget.Failed, Repeatable: s.tries.Repeatable(), Doubted: s.doubted != nil}
	if s.shown || !s.repeats(was) {
		s.end(broken)
		return
	}
	to, ok := s.search.Another(s.now(), p.id)
	if !ok {
		s.end(broken)
		return
	}
	s.doubted = lease
	lease.Doubt()
	s.start(to.Pod)
}

// lost is the loss of the pod, with all that was on it.
func (s *stay) lost() {
	p := s.pod
	s.count()
	s.release(regions.EndPodLost)
	s.agent.saw(p, regions.SawLost)
	s.onward(p)
}

// out moves what a silent pod has that is out: it would wait for as long as it may.
func (a *agent) out(p *pod) {
	if p.state != hung {
		return
	}
	for _, s := range slices.Clone(p.stays) {
		if s.agent == a {
			s.after(0, func() {
				if s.pod == p {
					s.count()
					s.abandon(regions.EndPodLost)
					s.onward(p)
				}
			})
		}
	}
}

// count takes in what the pod has made of the answer.
func (s *stay) count() {
	if s.seq != nil && s.shown {
		s.made += s.pod.gpu.Made(s.seq)
	}
}

// onward goes on without a pod: with a stream that has begun by the limits of resuming, with
// any other request as its budget allows.
func (s *stay) onward(p *pod) {
	s.search.Avoid(p.id, false)
	if !s.shown {
		s.again(budget.Attempt{How: budget.Lost, Resendable: true})
		return
	}
	s.rest()
}

// rest asks for the rest of a stream that has begun, as the limits of resuming allow.
func (s *stay) rest() {
	if !s.agent.w.drill.World.Resume || !s.shown {
		s.end(broken)
		return
	}
	err := s.resumes.Take(s.now(), resume.DefaultLimits())
	early, soon := errors.AsType[*resume.EarlyError](err)
	switch {
	case err == nil:
		s.guest.told(news{resumed: true})
		s.seek()
	case soon:
		s.after(early.Until.Sub(s.now()), s.rest)
	default:
		s.end(broken)
	}
}

// send sends the request on to another region.
func (s *stay) send(lease place.SpillLease) {
	w := s.agent.w
	s.place, s.began = lease, s.now()
	to := w.byName[lease.Region()]
	s.after(w.net.Peer(s.agent.region.index, to.index)/2, func() {
		if s.place == lease {
			s.arrive(to)
		}
	})
}

// arrive is the request at the other region's door.
func (s *stay) arrive(to *region) {
	w, from := s.agent.w, s.agent.region
	switch {
	case w.net.Weather[to.index].Hidden || w.net.Weather[from.index].Hidden:
		s.after(proxy.DefaultLimits().Dial, func() { s.returned(regions.EndPodLost) })
	case to.down:
		s.after(w.net.Peer(from.index, to.index)/2, func() { s.returned(regions.EndPodLost) })
	default:
		s.guest.told(news{moved: true, region: to.index})
		req := s.req
		req.From, req.Tried = from.spec.Name, nil
		rest := s.work
		rest.prompt, rest.answer = rest.prompt+s.made, max(1, rest.answer-s.made)
		h := &host{stay: s, at: to}
		h.away = to.agent().enter(req, rest, h)
		if !h.away.over {
			s.away = h.away
		}
	}
}

// returned is the end of an attempt in another region that did not serve it.
func (s *stay) returned(how regions.End) {
	if s.place == nil {
		return
	}
	lease := s.place
	s.place, s.away = nil, nil
	lease.Done(s.now(), regions.Outcome{End: how, SawBytes: s.shown})
	was := budget.Attempt{How: budget.NoRoom, Resendable: true}
	if how != regions.EndNotStarted {
		was.How = budget.Unwritten
	}
	s.again(was)
}

// host is a stay as the guest of another region.
type host struct {
	stay *stay
	at   *region
	away *stay // there
}

// later is when a word has come from the other region.
func (h *host) later(do func()) {
	w := h.stay.agent.w
	h.stay.after(w.net.Peer(h.stay.agent.region.index, h.at.index)/2, do)
}

func (h *host) first() { h.later(h.stay.show) }

func (h *host) ended(how end) {
	h.later(func() {
		s := h.stay
		if how == busy && !s.shown {
			s.returned(regions.EndNotStarted)
			return
		}
		if s.place == nil {
			return
		}
		out := regions.Outcome{End: regions.EndServed, SawBytes: s.shown}
		if how != served {
			out.End = regions.EndPodLost
		}
		lease := s.place
		s.place, s.away = nil, nil
		lease.Done(s.now(), out)
		if how == served {
			s.show()
			s.end(served)
			return
		}
		s.search.Ran(s.now().Sub(s.began), s.shown)
		s.made += h.away.made
		s.rest()
	})
}

func (h *host) told(n news) { h.stay.guest.told(n) }
