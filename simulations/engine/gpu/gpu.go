// Package gpu is a model of one Triton pod with a continuous batch: prompts are read
// one after the other, answers grow side by side. Tokens are a fluid, so that a request
// costs a few events whatever its length.
package gpu

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Kind is a GPU, or a group of them, with a model on it.
type Kind struct {
	Name string
	// Prompt is tokens of prompts read per second.
	Prompt float64
	// Token is from one token of an answer to the next where it is the only one, and Crowd
	// what each other answer in the batch adds.
	Token, Crowd time.Duration
	// Room is the tokens, of prompts and answers, that its memory holds.
	Room int
	// Load is from the start of the process until the model is ready.
	Load time.Duration
}

// A batch that grows while a prompt is read keeps this share of its speed, and the
// reading that: with them, and one line of Token and Crowd, the published times between
// tokens come out within 2 % and those to the first token within 15 %.
const (
	growing = 0.5
	reading = 0.8
)

// kinds are fitted to published measurements: NVIDIA's NIM for LLMs benchmarking guide
// (docs.nvidia.com/nim/benchmarking/llm/1.0.0/performance), Llama 3.3 70B, NIM 1.8.0, fp8
// on two H100, 5,000 tokens in and 500 out:
//
//	requests at a time        1       5       25      50      100
//	first token, ms         406.77  546.7   688.69  834.51  7996.25
//	between tokens, ms       18.58   21.83   38.75   59.73    92.91
//
// The first token of the only request gives the reading of prompts. At 100 the memory is
// full: 917 tokens per second at 92.91 ms are 85 answers of 5,250 tokens on average.
// The smaller kind has the same page's times between tokens of Llama 3.1 8B on one H100
// (4.63 ms alone, 7.57 at 100), and reads as many times faster as it has fewer parameters
// to a GPU.
//
// Weights of 70 GB at the 2 GB/s of a node's disk, and the engine's start, make its load.
var kinds = []Kind{
	{Name: "h100x2-70b", Prompt: 12_300, Token: 18_600 * time.Microsecond, Crowd: 350 * time.Microsecond, Room: 450_000, Load: 60 * time.Second},
	{Name: "h100-8b", Prompt: 50_000, Token: 4_630 * time.Microsecond, Crowd: 30 * time.Microsecond, Room: 450_000, Load: 20 * time.Second},
}

// Kinds are the known kinds' names.
func Kinds() []string {
	var out []string
	for _, k := range kinds {
		out = append(out, k.Name)
	}
	return out
}

// ByName finds a kind.
func ByName(name string) (Kind, error) {
	for _, k := range kinds {
		if k.Name == name {
			return k, nil
		}
	}
	return Kind{}, fmt.Errorf("unknown GPU %q; use one of %v", name, Kinds())
}

// Residence is how long a request of so many tokens holds a slot of a pod on which, itself
// among them, so many are on average.
func (k Kind) Residence(prompt, answer, batch float64) time.Duration {
	read := prompt / k.Prompt
	token := k.Token.Seconds() + max(0, batch-1)*k.Crowd.Seconds()
	// For the part of the time in which prompts are read answers grow more slowly, and
	// prompts are read more slowly beside them.
	busy := min(0.9, batch*read/reading/(read+answer*token))
	alone := read/reading + answer*token/(1-busy*(1-growing))
	// Prompts are read one after the other: that of each of the others is, meanwhile.
	return time.Duration(max(alone, batch*read/reading) * float64(time.Second))
}

// Sequence is one request on a pod.
type Sequence struct {
	Prompt, Answer int // tokens; an answer has at least one
	// Begins is what the prompt begins with that others do, too, the shortest first. What
	// of it the pod still has from another need not be read again.
	Begins []Prefix
	// Talk is the name under which prompt and answer are kept for a prompt that goes on
	// with them; 0 for none.
	Talk uint64
	// First and Done are called at the first token and after the last.
	First, Done func()

	unread float64 // tokens of the prompt
	end    float64 // what the pod's count is at the last token
	place  int     // in the heap of answers, -1 outside
}

// room is what a sequence takes of a pod's memory in the end. Engines give it out by and
// by; a pod that has not enough for the end preempts some, which costs more than to wait.
func (s *Sequence) room() int { return s.Prompt + s.Answer }

// Clock is what a pod needs of time.
type Clock interface {
	Now() time.Duration
	At(t time.Duration, do func())
}

// Pod runs sequences.
type Pod struct {
	kind  Kind
	slots int
	clock Clock

	slower  float64 // 1 is as its kind
	hung    bool
	waiting []*Sequence // for a slot or for memory
	reads   []*Sequence // prompts, the first is being read
	answers answers
	count   float64 // tokens that an answer would have grown by since the beginning
	taken   int     // of its memory, by sequences
	cache   cache   // in what is left
	since   time.Duration
	due     time.Duration // when wake does something; in the past if nothing is planned
	wake    func()
}

// New makes a pod with as many slots.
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

// Running is how many sequences have a slot, and Waiting how many wait for one.
func (p *Pod) Running() int { return len(p.reads) + len(p.answers) }

// Waiting is how many sequences wait inside the pod.
func (p *Pod) Waiting() int { return len(p.waiting) }

// Add begins a sequence, or lets it wait.
func (p *Pod) Add(s *Sequence) {
	p.advance()
	s.place = -1
	p.waiting = append(p.waiting, s)
	p.step()
}

// Made is the tokens of a sequence's answer that are there.
func (p *Pod) Made(s *Sequence) int {
	p.advance()
	if s.place < 0 {
		return 0
	}
	return max(1, s.Answer-int(math.Ceil(s.end-p.count-crumb)))
}

// Drop ends a sequence whose client has left. It is nothing if the sequence has ended.
func (p *Pod) Drop(s *Sequence) {
	p.advance()
	if i := slices.Index(p.waiting, s); i >= 0 {
		p.waiting = slices.Delete(p.waiting, i, i+1)
		return
	}
	if i := slices.Index(p.reads, s); i >= 0 {
		p.reads = slices.Delete(p.reads, i, i+1)
		p.taken -= s.room()
	} else if s.place >= 0 && s.place < len(p.answers) && p.answers[s.place] == s {
		p.answers.remove(s.place)
		p.taken -= s.room()
	}
	p.step()
}

// Slow makes everything take so many times as long as on an ordinary pod.
func (p *Pod) Slow(times float64) {
	p.advance()
	p.slower = times
	p.step()
}

// Hang stops the pod, or lets it go on.
func (p *Pod) Hang(hung bool) {
	p.advance()
	p.hung = hung
	p.step()
}

// Kill drops everything; nobody is told. A process that was stopped ends, too, and the
// next one runs.
func (p *Pod) Kill() {
	p.advance()
	p.hung = false
	p.waiting, p.reads, p.answers, p.taken, p.cache = nil, nil, nil, 0, cache{}
	p.step()
}

// rates are the tokens per second of the prompt that is being read, and of each answer.
func (p *Pod) rates() (read, grow float64) {
	if p.hung {
		return 0, 0
	}
	if n := len(p.answers); n > 0 {
		grow = 1 / (p.kind.Token + time.Duration(n-1)*p.kind.Crowd).Seconds() / p.slower
	}
	if len(p.reads) > 0 {
		read = p.kind.Prompt / p.slower
		if grow > 0 {
			read *= reading
		}
		grow *= growing
	}
	return read, grow
}

// advance takes in the time since the last change.
func (p *Pod) advance() {
	now := p.clock.Now()
	passed := (now - p.since).Seconds()
	p.since = now
	read, grow := p.rates()
	if len(p.reads) > 0 {
		p.reads[0].unread -= read * passed
	}
	p.count += grow * passed
}

// crumb is what of a token is left by rounding to nanoseconds: nothing.
const crumb = 1e-4

// step lets happen what is due, and plans what comes next.
func (p *Pod) step() {
	p.advance()
	for {
		switch {
		case p.admits():
			s := p.waiting[0]
			p.waiting = p.waiting[1:]
			// The last token is always read: the first of the answer comes from it.
			s.unread = float64(max(1, s.Prompt-p.cache.find(s.Begins)))
			p.taken += s.room()
			p.cache.shrink(p.kind.Room - p.taken)
			p.reads = append(p.reads, s)
		case len(p.reads) > 0 && p.reads[0].unread <= crumb:
			s := p.reads[0]
			p.reads = p.reads[1:]
			p.keep(s.Begins)
			s.end = p.count + float64(s.Answer-1)
			p.answers.add(s)
			s.First()
		case len(p.answers) > 0 && p.answers[0].end <= p.count+crumb:
			s := p.answers[0]
			p.answers.remove(0)
			p.taken -= s.room()
			if s.Talk != 0 {
				p.keep(Continue(s.Begins, s.Talk, s.Prompt+s.Answer))
			}
			s.Done()
		default:
			p.plan()
			return
		}
	}
}

// keep keeps prefixes for as long as their memory is not needed.
func (p *Pod) keep(all []Prefix) {
	p.cache.keep(all)
	p.cache.shrink(p.kind.Room - p.taken)
}

// admits reports whether the first that waits can begin. One that would fill the memory
// alone begins when it is empty: it is what the pod was made for.
func (p *Pod) admits() bool {
	if len(p.waiting) == 0 || p.hung || p.Running() >= p.slots {
		return false
	}
	return p.taken == 0 || p.taken+p.waiting[0].room() <= p.kind.Room
}

// plan wakes the pod when the prompt is read or the next answer ends.
func (p *Pod) plan() {
	read, grow := p.rates()
	next := -1.0
	if read > 0 {
		next = p.reads[0].unread / read
	}
	if grow > 0 {
		if end := (p.answers[0].end - p.count) / grow; next < 0 || end < next {
			next = end
		}
	}
	if next < 0 {
		p.due = -1
		return
	}
	// Rounded up, so that what is due has happened by then.
	due := p.clock.Now() + time.Duration(next*float64(time.Second)) + 1
	if due != p.due {
		p.due = due
		p.clock.At(due, p.wake)
	}
}

// answers are a heap, the first to end first.
type answers []*Sequence

func (a answers) set(i int, s *Sequence) {
	a[i] = s
	s.place = i
}

func (a *answers) add(s *Sequence) {
	*a = append(*a, s)
	a.up(len(*a)-1, s)
}

func (a answers) up(i int, s *Sequence) {
	for i > 0 && s.end < a[(i-1)/2].end {
		a.set(i, a[(i-1)/2])
		i = (i - 1) / 2
	}
	a.set(i, s)
}

func (a *answers) remove(i int) {
	h := *a
	n := len(h) - 1
	gone, last := h[i], h[n]
	h[n] = nil
	*a = h[:n]
	gone.place = -1
	if i == n {
		return
	}
	h = *a
	for {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && h[child+1].end < h[child].end {
			child++
		}
		if last.end <= h[child].end {
			break
		}
		h.set(i, h[child])
		i = child
	}
	h.up(i, last)
}
