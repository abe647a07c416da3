package gpu

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	promptBudget    = 2048 // tokens that a step reads
	tokensPerOutput = 8
)

// replica is one scheduler of a [Server]. It starts sequences in order of arrival.
type replica struct {
	*Server
	waiting, running []*Sequence

	stepping bool // the end of a step is scheduled
	killed   bool
	loaded   core.ModelName
	cache    textCache
	used     int // tokens of the running sequences
	gauges   struct{ running, waiting, used int }
}

func (r *replica) load() int { return len(r.waiting) + len(r.running) }

func (r *replica) add(s *Sequence) {
	r.waiting = append(r.waiting, s)
	r.wake()
}

// wake starts the waiting sequences that can start now.
func (r *replica) wake() {
	switch {
	case r.spec.Batching != Continuous:
		r.startBatches()
	case !r.stepping:
		r.step()
	}
}

// after schedules the end of work that takes d at normal speed.
func (r *replica) after(d time.Duration, do func()) {
	r.clock.At(r.clock.Now()+time.Duration(float64(d)*r.slower), do)
}

// stepTime is half of Spec.Step for an empty batch, and all of it for a full one.
func (r *replica) stepTime(batch, of int) time.Duration {
	return r.spec.Step * time.Duration(of+batch) / time.Duration(2*of)
}

// startBatches runs sequences that generate no text. They run even if they have been dropped.
func (r *replica) startBatches() {
	size, busyAt := 1, r.spec.Slots
	if r.spec.Batching == Batches {
		size, busyAt = r.spec.Slots, 1
	}
	for len(r.waiting) > 0 && len(r.running) < busyAt && !r.hung {
		batch := r.waiting[:min(size, len(r.waiting))]
		r.running, r.waiting = append(r.running, batch...), r.waiting[len(batch):]
		longest := slices.MaxFunc(batch, func(a, b *Sequence) int { return a.Answer - b.Answer }).Answer
		took := r.stepTime(len(batch), size) * time.Duration(longest) / time.Duration(r.spec.TypicalAnswer)
		r.after(took, func() { r.endBatch(batch) })
	}
}

func (r *replica) endBatch(batch []*Sequence) {
	if r.killed {
		return
	}
	for _, s := range batch {
		s.made = s.Answer
		r.counters.Generated += int64(s.made)
		if !s.dropped {
			s.First()
			s.Done()
		}
	}
	r.running = slices.DeleteFunc(r.running, func(s *Sequence) bool { return s.made > 0 })
	r.startBatches()
}

// step ends one step of continuous batching, and begins the next.
func (r *replica) step() {
	if r.stepping = !r.hung && !r.killed; !r.stepping {
		return
	}
	r.running = slices.DeleteFunc(r.running, r.advance)
	r.waiting = slices.DeleteFunc(r.waiting, func(s *Sequence) bool { return s.dropped })
	took, budget := r.schedule(), promptBudget
	took += r.spec.Hardware.Step
	for _, s := range r.running {
		part := min(budget, s.toRead)
		took += r.spec.Hardware.timeFor(s, part)
		s.toRead -= part
		budget -= part
	}
	if r.spec.Hardware.Step == 0 {
		took += r.stepTime(len(r.running), r.spec.Slots) + time.Duration(promptBudget-budget)*FixedReadTime
	}
	if r.stepping = len(r.running) > 0; r.stepping {
		r.after(took, r.step)
	}
}

// cacheRoom returns the tokens that the texts of ended sequences may take.
func (r *replica) cacheRoom() int {
	switch {
	case r.spec.Offloads:
		return 3*r.spec.KV - r.used
	case r.spec.KeepsLast && r.used > 0:
		return 0
	default:
		return r.spec.KV - r.used
	}
}

// advance gives a sequence its next token, and reports whether it has ended.
func (r *replica) advance(s *Sequence) bool {
	if s.dropped {
		r.free(s)
		return true
	}
	if s.toRead > 0 {
		return false
	}
	s.made++
	r.used++
	r.counters.Generated++
	if s.made == 1 {
		s.First()
	}
	if s.Output != nil && s.made%tokensPerOutput == 1 {
		s.Output()
	}
	if s.made == s.Answer {
		r.free(s)
		s.Done()
	}
	return s.made == s.Answer
}

// needs returns the memory that a sequence adds to that of the running ones.
func (r *replica) needs(s *Sequence) int { return s.Prompt + s.made - r.cache.inUse(s) }

// free releases the memory of a sequence that stops running.
func (r *replica) free(s *Sequence) {
	r.cache.end(s)
	r.used -= r.needs(s)
}

// schedule preempts the sequences that no longer fit, and starts those that do. It returns the time spent loading a model.
func (r *replica) schedule() (loading time.Duration) {
	var toRead int
	for _, s := range r.running {
		toRead += s.toRead
	}
	for r.used > r.spec.KV {
		newest := r.running[len(r.running)-1]
		r.running, r.waiting = r.running[:len(r.running)-1], slices.Insert(r.waiting, 0, newest)
		r.free(newest)
	}
	for len(r.waiting) > 0 && len(r.running) < r.spec.Slots && toRead < promptBudget {
		s := r.waiting[0]
		awaitsOtherModel := s.Model != r.loaded && len(r.running) > 0
		if awaitsOtherModel || r.used+r.needs(s) > r.spec.KV {
			break
		}
		if s.Model != r.loaded {
			r.loaded, loading = s.Model, r.spec.ModelLoad
			r.cache = textCache{}
		}
		r.used += r.needs(s)
		s.Cached = r.cache.start(s)
		if s.made == 0 { // as in vLLM, a preempted sequence does not count again
			r.counters.Queries += uint64(s.Prompt)
			r.counters.Hits += uint64(s.Cached)
		}
		r.cache.shrink(r.cacheRoom())
		s.toRead = s.Prompt + s.made - s.Cached
		toRead += s.toRead
		r.running, r.waiting = append(r.running, s), r.waiting[1:]
	}
	r.cache.shrink(r.cacheRoom())
	r.gauges.running, r.gauges.waiting, r.gauges.used = len(r.running), len(r.waiting), r.used
	return loading
}
