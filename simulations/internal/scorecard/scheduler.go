package scorecard

import (
	"slices"
	"time"
)

const (
	promptBudget   = 2048 // tokens that a step reads
	promptPerToken = 100 * time.Microsecond
	tokensPerEvent = 8
)

// scheduler starts jobs in order of arrival.
type scheduler struct {
	run              *run
	pod              *pod
	slots, kv        int
	waiting, running []*job

	stepping      bool
	loaded        int // the model in memory
	cache         *prefixCache
	used          int // tokens of the running jobs
	generated     int64
	queries, hits uint64                               // tokens of prompts
	gauges        struct{ running, waiting, used int } // as of the last step, as in vLLM
}

func (s *scheduler) load() int { return len(s.waiting) + len(s.running) }

func (s *scheduler) add(j *job) {
	s.waiting = append(s.waiting, j)
	switch {
	case !s.run.Engine.generates():
		s.startCalls()
	case !s.stepping:
		s.step()
	}
}

// stepTime is half of Workload.Step for an empty batch, and all of it for a full one.
func (s *scheduler) stepTime(batch, of int) time.Duration {
	return s.run.Step * time.Duration(of+batch) / time.Duration(2*of)
}

// startCalls runs calls that generate no text. They run even if their clients have left.
func (s *scheduler) startCalls() {
	size, busyAt := 1, s.slots
	if s.run.Engine == Batches {
		size, busyAt = s.slots, 1
	}
	for len(s.waiting) > 0 && len(s.running) < busyAt && !s.pod.frozen {
		batch := s.waiting[:min(size, len(s.waiting))]
		s.running, s.waiting = append(s.running, batch...), s.waiting[len(batch):]
		longest := slices.MaxFunc(batch, func(a, b *job) int { return a.tokens - b.tokens }).tokens
		took := s.stepTime(len(batch), size) * time.Duration(longest) / time.Duration(s.run.Tokens)
		s.run.clock.After(took*time.Duration(s.pod.slowdown), func() {
			for _, j := range batch {
				j.made = j.tokens
				j.done()
			}
			s.running = slices.DeleteFunc(s.running, func(j *job) bool { return j.made > 0 })
			s.startCalls()
		})
	}
}

// step ends one step of continuous batching, and begins the next.
func (s *scheduler) step() {
	if s.pod.frozen {
		return
	}
	s.running = slices.DeleteFunc(s.running, s.advance)
	s.waiting = slices.DeleteFunc(s.waiting, func(j *job) bool { return j.gone })
	took, budget := s.schedule(), promptBudget
	speed := &speeds[s.run.Hardware]
	took += speed.perStep
	for _, j := range s.running {
		part := min(budget, j.unread)
		took += speed.timeFor(j, part)
		j.unread -= part
		budget -= part
	}
	if s.run.Hardware == FixedSteps {
		took += s.stepTime(len(s.running), s.slots) + time.Duration(promptBudget-budget)*promptPerToken
	}
	if s.stepping = len(s.running) > 0; s.stepping {
		s.run.clock.After(took*time.Duration(s.pod.slowdown), s.step)
	}
}

// cacheRoom returns the tokens that the texts of ended jobs may take.
func (s *scheduler) cacheRoom() int {
	switch {
	case s.run.Offloads:
		return 3*s.kv - s.used
	case s.run.KeepsLast && s.used > 0:
		return 0
	default:
		return s.kv - s.used
	}
}

// advance gives a job its next token, and reports whether it has ended.
func (s *scheduler) advance(j *job) bool {
	if j.gone {
		s.free(j)
		return true
	}
	if j.unread > 0 {
		return false
	}
	j.made++
	s.used++
	s.generated++
	if j.streamed && j.made%tokensPerEvent == 1 {
		j.output()
	}
	if j.made == j.tokens {
		s.free(j)
		j.done()
	}
	return j.made == j.tokens
}

// needs returns the memory that a job adds to that of the running ones.
func (s *scheduler) needs(j *job) int { return j.prompt + j.made - s.cache.inUse(j.call) }

// free releases the memory of a job that stops running.
func (s *scheduler) free(j *job) {
	s.cache.end(j)
	s.used -= s.needs(j)
}

// schedule preempts the jobs that no longer fit, and starts those that do. It returns the time spent loading a model.
func (s *scheduler) schedule() (loading time.Duration) {
	var unread int
	for _, j := range s.running {
		unread += j.unread
	}
	for s.used > s.kv {
		newest := s.running[len(s.running)-1]
		s.running, s.waiting = s.running[:len(s.running)-1], slices.Insert(s.waiting, 0, newest)
		s.free(newest)
	}
	for len(s.waiting) > 0 && len(s.running) < s.slots && unread < promptBudget {
		j := s.waiting[0]
		awaitsOtherModel := j.model != s.loaded && len(s.running) > 0
		if awaitsOtherModel || s.used+s.needs(j) > s.kv {
			break
		}
		if j.model != s.loaded {
			s.loaded, loading = j.model, s.run.ModelLoad
			s.cache = newPrefixCache()
		}
		s.used += s.needs(j)
		j.cached = s.cache.start(j)
		if j.made == 0 { // as in vLLM, a preempted job does not count again
			s.queries += uint64(j.prompt)
			s.hits += uint64(j.cached)
		}
		s.cache.shrink(s.cacheRoom())
		j.unread = j.prompt + j.made - j.cached
		unread += j.unread
		s.running, s.waiting = append(s.running, j), s.waiting[1:]
	}
	s.cache.shrink(s.cacheRoom())
	s.gauges.running, s.gauges.waiting, s.gauges.used = len(s.running), len(s.waiting), s.used
	return loading
}
