// Package gpu has two models of a pod, behind the interface [Scheduler].
//
// [Pod] is a Triton pod with continuous batching, and is cheap enough for whole fleets. Prompts are prefilled one at a
// time and responses are decoded concurrently. Tokens are modelled as a continuous quantity, so a request costs only a few
// simulation events regardless of its length.
//
// [Server] simulates each step of several kinds of engine.
package gpu

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/podspeed"
)

// Kind is the performance profile of a model on a GPU or group of GPUs.
type Kind struct {
	Name string
	// Prompt is the prefill rate in tokens per second.
	Prompt float64
	// Token is the inter-token latency at batch size 1. Crowd is the latency that each further sequence in
	// the batch adds.
	Token, Crowd time.Duration
	// Room is the KV cache capacity in tokens.
	Room int
	// Load is the time from process start until the model is ready.
	Load time.Duration
	// First is set for a speed that was measured. It is the time to the first token on an idle pod, without the prompt.
	// FirstCrowd is the fraction that each further running request adds to both.
	First      time.Duration
	FirstCrowd float64
}

// Fractions of full speed at which decode and prefill run when they overlap. With these, the
// model matches published inter-token latency within 2% and TTFT within 15%.
const (
	decodeOverlap  = 0.5
	prefillOverlap = 0.8
)

// kinds holds the GPU profiles. They are fitted to NVIDIA's NIM for LLMs benchmarking guide
// (docs.nvidia.com/nim/benchmarking/llm/1.0.0/performance): Llama 3.3 70B, NIM 1.8.0, fp8 on two H100s,
// 5,000 tokens in and 500 out.
//
//	concurrency       1       5      25      50      100
//	TTFT, ms          406.77  546.7  688.69  834.51  7996.25
//	inter-token, ms   18.58   21.83  38.75   59.73   92.91
//
// TTFT at concurrency 1 gives the prefill rate. At concurrency 100 the KV cache is full, which gives Room:
// the published throughput of 917 tokens per second, at 92.91 ms per token, means that only 85 sequences
// run at once, and 85 sequences of 5,250 tokens on average are about 450,000 tokens. The load time covers
// 70 GB of weights at 2 GB/s plus engine startup.
//
// The smaller kind uses the same page's inter-token latency for Llama 3.1 8B on one H100 (4.63
// ms alone, 7.57 ms at 100). Its prefill rate is scaled by parameters per GPU.
var kinds = []Kind{
	{Name: "h100x2-70b", Prompt: 12_300, Token: 18_600 * time.Microsecond, Crowd: 350 * time.Microsecond, Room: 450_000, Load: 60 * time.Second},
	{Name: "h100-8b", Prompt: 50_000, Token: 4_630 * time.Microsecond, Crowd: 30 * time.Microsecond, Room: 450_000, Load: 20 * time.Second},
}

// Kinds returns the names of all GPU profiles.
func Kinds() []string {
	var out []string
	for _, k := range kinds {
		out = append(out, k.Name)
	}
	return out
}

// ByName returns the named GPU profile.
func ByName(name string) (Kind, error) {
	for _, k := range kinds {
		if k.Name == name {
			return k, nil
		}
	}
	return Kind{}, fmt.Errorf("unknown GPU %q; use one of %v", name, Kinds())
}

// Residence returns the service time of a request: how long it holds a slot at the given mean
// batch size, which includes the request itself.
func (k Kind) Residence(prompt, answer, batch float64) time.Duration {
	if k.isMeasured() {
		return time.Duration(podspeed.Seconds(k.speed(), prompt, answer, batch) * float64(time.Second))
	}
	read := prompt / k.Prompt
	token := k.Token.Seconds() + max(0, batch-1)*k.Crowd.Seconds()
	// Prefill and decode slow each other down while they overlap.
	busy := min(0.9, batch*read/prefillOverlap/(read+answer*token))
	alone := read/prefillOverlap + answer*token/(1-busy*(1-decodeOverlap))
	// Prefill is serial, so the batch's total prefill time is a lower bound.
	return time.Duration(max(alone, batch*read/prefillOverlap) * float64(time.Second))
}

// Clock is the event scheduler that a pod runs on.
type Clock interface {
	Now() time.Duration
	At(t time.Duration, do func())
}

// Pod runs sequences.
type Pod struct {
	kind  Kind
	slots int
	clock Clock

	slower     float64 // slowdown factor; 1 is normal
	hung       bool
	waiting    []*Sequence // for a slot or for memory
	prefilling []*Sequence // the first is in progress
	decoding   []*Sequence // the first to finish comes first
	count      float64     // tokens that a sequence decoding since time 0 would have produced
	final      int         // memory that the decoding sequences will use at their ends, in tokens
	ends       float64     // sum of the decoding sequences' end fields
	prompts    int         // memory of the prefilling sequences, in tokens
	arrivals   uint64
	cache      cache // uses the remaining memory
	since      time.Duration
	due        time.Duration // time of the next wake; in the past if there is none
	wake       func()
}

// New returns an idle pod with the given number of slots.
func New(k Kind, slots int, c Clock) *Pod {
	p := &Pod{kind: k, slots: slots, clock: c, slower: 1, due: -1}
	p.wake = func() {
		if p.due == p.clock.Now() {
			p.due = -1
			p.step()
		}
	}
	return p
}

// Running returns the number of sequences that hold a slot.
func (p *Pod) Running() int { return len(p.prefilling) + len(p.decoding) }

// Reading returns the number of running sequences whose prompts have not been read yet.
func (p *Pod) Reading() int { return len(p.prefilling) }

// Waiting returns the number of sequences queued inside the pod.
func (p *Pod) Waiting() int { return len(p.waiting) }

// Add starts a sequence, or queues it if the pod is full.
func (p *Pod) Add(s *Sequence) {
	p.advance()
	p.arrivals++
	s.decoding, s.made, s.order = false, 0, p.arrivals
	p.waiting = append(p.waiting, s)
	p.step()
}

// Made returns the number of tokens generated so far for a running sequence.
func (p *Pod) Made(s *Sequence) int {
	p.advance()
	if !s.decoding {
		return s.made
	}
	return max(1, s.Answer-int(math.Ceil(s.end-p.count-epsilon)))
}

// Drop cancels a sequence. It does nothing if the sequence has ended.
func (p *Pod) Drop(s *Sequence) {
	p.advance()
	if i := slices.Index(p.waiting, s); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
	}
	p.stop(s)
	p.step()
}

// Slow sets the pod's slowdown factor.
func (p *Pod) Slow(times float64) {
	p.advance()
	p.slower = times
	p.step()
}

// Hang suspends or continues the pod.
func (p *Pod) Hang(hung bool) {
	p.advance()
	p.hung = hung
	p.step()
}

// Kill drops all sequences and the cache without running callbacks. It also clears a hang, so
// that the restarted pod runs.
func (p *Pod) Kill() {
	p.advance()
	p.hung = false
	p.waiting, p.prefilling, p.decoding, p.cache = nil, nil, nil, cache{}
	p.final, p.ends, p.prompts = 0, 0, 0
	p.step()
}

// rates returns the prefill rate and the per-sequence decode rate in tokens per second.
func (p *Pod) rates() (read, grow float64) {
	if p.hung {
		return 0, 0
	}
	if p.kind.isMeasured() {
		return p.measuredRates()
	}
	if n := len(p.decoding); n > 0 {
		grow = 1 / (p.kind.Token + time.Duration(n-1)*p.kind.Crowd).Seconds() / p.slower
	}
	if len(p.prefilling) > 0 {
		read = p.kind.Prompt / p.slower
		if grow > 0 {
			read *= prefillOverlap
		}
		grow *= decodeOverlap
	}
	return read, grow
}

// advance applies the progress made since the last update.
func (p *Pod) advance() {
	now := p.clock.Now()
	passed := (now - p.since).Seconds()
	p.since = now
	read, grow := p.rates()
	for _, s := range p.beingRead() {
		s.unread -= read * passed
	}
	p.count += grow * passed
}

// epsilon is the fraction of a token that is ignored as error from rounding to nanoseconds.
const epsilon = 1e-4

// step processes all due transitions and schedules the next.
func (p *Pod) step() {
	p.advance()
	for {
		switch {
		case p.admits():
			s := p.waiting[0]
			p.waiting = p.waiting[1:]
			cached := p.cache.find(s.Begins)
			if s.made == 0 {
				s.Cached = cached
			}
			// The last prompt token is always processed, because it yields the first output
			// token.
			p.beginPrefill(s, max(1, s.Prompt+s.made-cached))
			p.prompts += s.Prompt + s.made
			p.cache.shrink(int(p.free()))
		case len(p.prefilling) > 0 && p.prefilling[0].unread <= epsilon:
			s := p.prefilling[0]
			p.stop(s)
			s.end = p.count + float64(s.Answer-s.made-1)
			s.decoding = true
			at := sort.Search(len(p.decoding), func(i int) bool { return p.decoding[i].end > s.end })
			p.decoding = slices.Insert(p.decoding, at, s)
			p.final, p.ends = p.final+s.Prompt+s.Answer, p.ends+s.end
			p.cachePrefixes(s.Begins)
			if s.made == 0 {
				s.First()
			}
		case len(p.decoding) > 0 && p.decoding[0].end <= p.count+epsilon:
			s := p.decoding[0]
			p.stop(s)
			if s.Talk != 0 {
				p.cachePrefixes(Continue(s.Begins, s.Talk, s.Prompt+s.Answer))
			}
			s.Done()
		case p.Running() > 1 && p.free() < 1:
			p.preempt()
		default:
			p.schedule()
			return
		}
	}
}

// cachePrefixes adds prefixes to the cache, within the free memory.
func (p *Pod) cachePrefixes(all []Prefix) {
	p.cache.store(all)
	p.cache.shrink(int(p.free()))
}

// admits reports whether the first queued sequence can start. An empty pod accepts even a
// sequence that exceeds its memory.
func (p *Pod) admits() bool {
	if len(p.waiting) == 0 || p.hung || p.Running() >= p.slots {
		return false
	}
	s := p.waiting[0]
	return p.Running() == 0 || float64(s.Prompt+s.made+p.kind.Room/watermark) <= p.free()
}

// schedule wakes the pod when the current prefill or the next response finishes, or memory runs out.
func (p *Pod) schedule() {
	read, grow := p.rates()
	next := -1.0
	if read > 0 {
		next = p.prefilling[0].unread / read
	}
	if grow > 0 {
		tokens := p.decoding[0].end - p.count
		if p.Running() > 1 {
			tokens = min(tokens, p.free()/float64(len(p.decoding)))
		}
		if end := tokens / grow; next < 0 || end < next {
			next = end
		}
	}
	if next < 0 {
		p.due = -1
		return
	}
	// Round up, so that the work is complete on waking.
	due := p.clock.Now() + time.Duration(next*float64(time.Second)) + 1
	if due != p.due {
		p.due = due
		p.clock.At(due, p.wake)
	}
}
