package gpu

import "github.com/rhumb-lb/rhumb/internal/core"

// Scheduler runs the sequences of one pod. [Pod] and [Server] are its two models.
type Scheduler interface {
	// Add starts a sequence, or queues it if the pod is full.
	Add(*Sequence)
	// Drop cancels a sequence. It does nothing if the sequence has ended.
	Drop(*Sequence)
	// Made returns the number of tokens generated so far for a running sequence.
	Made(*Sequence) int

	// Running returns the number of sequences that hold a slot, and Reading those of them whose prompts have not been read yet.
	Running() int
	Reading() int
	// Waiting returns the number of sequences queued inside the pod.
	Waiting() int
	// Gauges returns the metrics that an engine would export: running and waiting sequences, and KV cache utilization from 0 to 1.
	Gauges() (running, waiting int, kv float64)

	// Slow sets the slowdown factor.
	Slow(times float64)
	// Hang suspends or continues the pod.
	Hang(hung bool)
	// Kill drops all sequences and the cache without running callbacks, and clears a hang.
	Kill()
}

// Sequence is one request on a pod.
type Sequence struct {
	// Model matters only to a [Server], which may have several.
	Model          core.ModelName
	Prompt, Answer int // token counts; Answer is at least 1
	// Begins lists the prompt's shared prefixes, shortest first. Cached prefixes skip prefill.
	Begins []Prefix
	// Talk is the conversation ID under which the prompt and response are cached, or 0.
	Talk uint64
	// First and Done are called at the first token and after the last.
	First, Done func()
	// Output, if not nil, is called for every few tokens, from the first on. Only a [Server] calls it.
	Output func()
	// Cached is set by the pod to the number of prompt tokens that it found in its cache.
	Cached int

	made int // tokens generated; in a Pod, only those before the last preemption

	// State in a Pod.
	unread   float64 // prompt tokens left to prefill
	end      float64 // value of Pod.count at the last token
	order    uint64  // position in the order of arrival
	decoding bool

	// State in a Server.
	toRead  int // prompt tokens left to prefill
	parts   []heldPart
	dropped bool
}

// Part is a piece of a prompt that is cached as a whole.
type Part struct {
	// Name identifies the text, or is 0 if no other prompt has it.
	Name uint64
	// Tokens is its length. Earlier prompts may have had the first Repeated of them.
	Tokens, Repeated int
}

// Parts divides the prompt into its shared prefixes and the rest, which belongs to its conversation.
func (s *Sequence) Parts() []Part {
	parts := make([]Part, 0, len(s.Begins)+1)
	shared, history := 0, 0
	for _, p := range s.Begins {
		length := p.Tokens - shared
		if p.Name == s.Talk {
			history = length
			break
		}
		parts = append(parts, Part{Name: p.Name, Tokens: length, Repeated: length})
		shared = p.Tokens
	}
	return append(parts, Part{Name: s.Talk, Tokens: s.Prompt - shared, Repeated: history})
}
