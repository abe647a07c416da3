package gpu

import (
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Batching is how a [Server] runs several sequences at once.
type Batching uint8

// The kinds of batching. Only Continuous generates text.
const (
	Continuous Batching = iota // sequences join and leave the batch between steps
	Batches                    // a batch starts only while none runs
	Instances                  // each slot runs one sequence, of any model
)

// Spec describes a [Server].
type Spec struct {
	Batching Batching
	// Replicas is the number of schedulers behind the server's port. Each has Slots slots, and KV tokens of memory.
	Replicas, Slots, KV int

	Hardware Hardware
	// Step is the time for a token on the zero [Hardware] with all slots busy. Without continuous batching, it is the time for
	// a whole sequence whose answer has TypicalAnswer tokens.
	Step          time.Duration
	TypicalAnswer int

	NoCache   bool // it keeps no prompts
	Offloads  bool // it keeps evicted texts in CPU memory
	KeepsLast bool // it caches only its last prompt, as Ollama does

	// Loaded is the model in memory at the start. With continuous batching, a change to another takes ModelLoad.
	Loaded    core.ModelName
	ModelLoad time.Duration
}

// Counters are the totals of a [Server].
type Counters struct {
	Received, Peak int    // sequences, in all and at once
	Generated      int64  // tokens
	Queries, Hits  uint64 // tokens of prompts, in all and from the cache
}

// Server models an inference server step by step. It costs many more events than a [Pod], but also shows what happens
// between tokens, in a cache that running sequences share, and in engines other than vLLM.
type Server struct {
	spec     Spec
	clock    Clock
	replicas []*replica
	slower   float64
	hung     bool
	counters Counters
}

// NewServer returns an idle server.
func NewServer(spec Spec, c Clock) *Server {
	s := &Server{spec: spec, clock: c, slower: 1}
	for range spec.Replicas {
		s.replicas = append(s.replicas, &replica{Server: s, loaded: spec.Loaded})
	}
	return s
}

// Spec returns the server's description.
func (s *Server) Spec() Spec { return s.spec }

// Counters returns the server's totals.
func (s *Server) Counters() Counters { return s.counters }

// Loaded returns the model in memory.
func (s *Server) Loaded() core.ModelName { return s.replicas[0].loaded }

// Add implements [Scheduler]. The replica with the fewest sequences gets the new one.
func (s *Server) Add(seq *Sequence) {
	seq.parts = nil
	for _, part := range seq.Parts() {
		if s.spec.NoCache {
			part.Name = 0
		}
		seq.parts = append(seq.parts, heldPart{Part: part})
	}
	slices.MinFunc(s.replicas, func(a, b *replica) int { return a.load() - b.load() }).add(seq)
	s.counters.Received++
	s.counters.Peak = max(s.counters.Peak, s.Load())
}

// Drop implements [Scheduler]. The sequence ends with the current step. Without continuous batching, it runs to its end.
func (*Server) Drop(seq *Sequence) { seq.dropped = true }

// Made implements [Scheduler].
func (*Server) Made(seq *Sequence) int { return seq.made }

func (s *Server) sum(of func(*replica) int) (total int) {
	for _, r := range s.replicas {
		total += of(r)
	}
	return total
}

// Load returns the number of sequences that run or wait.
func (s *Server) Load() int { return s.sum((*replica).load) }

// Running implements [Scheduler].
func (s *Server) Running() int { return s.sum(func(r *replica) int { return len(r.running) }) }

// Reading implements [Scheduler].
func (s *Server) Reading() int {
	return s.sum(func(r *replica) int { return count(r.running, func(seq *Sequence) bool { return seq.toRead > 0 }) })
}

// Waiting implements [Scheduler].
func (s *Server) Waiting() int { return s.Load() - s.Running() }

// WaitingFor returns the number of a model's queued sequences.
func (s *Server) WaitingFor(m core.ModelName) int {
	return s.sum(func(r *replica) int { return count(r.waiting, func(seq *Sequence) bool { return seq.Model == m }) })
}

func count(all []*Sequence, matches func(*Sequence) bool) (n int) {
	for _, seq := range all {
		if matches(seq) {
			n++
		}
	}
	return n
}

// Gauges implements [Scheduler]. As in vLLM, they describe the last step.
func (s *Server) Gauges() (running, waiting int, kv float64) {
	used := 0
	for _, r := range s.replicas {
		running += r.gauges.running
		waiting += r.gauges.waiting
		used += r.gauges.used
	}
	return running, waiting, float64(used) / float64(s.spec.KV*len(s.replicas))
}

// TakeWaiting removes and returns the queued sequences that match. Another server may run them.
func (s *Server) TakeWaiting(matches func(*Sequence) bool) (taken []*Sequence) {
	for _, r := range s.replicas {
		for _, seq := range r.waiting {
			if matches(seq) {
				taken = append(taken, seq)
			}
		}
		r.waiting = slices.DeleteFunc(r.waiting, matches)
	}
	return taken
}

// Slow implements [Scheduler]. It takes effect with the next step.
func (s *Server) Slow(times float64) { s.slower = times }

// Slowdown returns the factor that [Server.Slow] has set.
func (s *Server) Slowdown() float64 { return s.slower }

// Hang implements [Scheduler]. Without continuous batching, the running sequences still end.
func (s *Server) Hang(hung bool) {
	s.hung = hung
	for _, r := range s.replicas {
		r.wake()
	}
}

// Hung reports whether the server is suspended.
func (s *Server) Hung() bool { return s.hung }

// Kill implements [Scheduler].
func (s *Server) Kill() {
	s.hung = false
	for i, r := range s.replicas {
		r.killed = true
		s.replicas[i] = &replica{Server: s, loaded: s.spec.Loaded}
	}
}
