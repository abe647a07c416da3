package engine

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/engine/trace"
	"github.com/rhumb-lb/rhumb/simulations/internal/podkind"
	"github.com/rhumb-lb/rhumb/simulations/internal/workload"
)

// load generates the requests of one entry in a drill's list of loads.
type load struct {
	w             *World
	spec          *simulations.Load
	class         core.Class
	name          int     // identifies the DNS name: the index of the first load that uses it
	rate          float64 // mean requests per second
	maxFactor     float64 // upper bound on the result of the factor method
	rng           *rand.Rand
	talkDraws     *rand.Rand // for the draws that depend on when responses end; rng, except in paired runs
	surges        []surge
	conversations []conversation // paused conversations, oldest first
	// If trace is set, it is replayed with its gaps multiplied by stretch.
	trace   *trace.Trace
	stretch float64
}

// surge is a temporary load multiplier for a set of cells.
type surge struct {
	cells []bool
	by    float64
}

// newLoad prepares the drill's load i.
func (w *World) newLoad(f *Files, i int) (*load, error) {
	spec := &w.drill.Load[i]
	l := &load{w: w, spec: spec, rng: LoadDraws(w.drill, i), maxFactor: workload.MaxFactor(w.drill, spec)}
	l.talkDraws = l.rng
	l.class, _ = core.ParseClass(spec.Priority) // normal if empty
	l.name = slices.IndexFunc(w.drill.Load, func(x simulations.Load) bool { return w.nameOf(&x) == w.nameOf(spec) })
	prompt, answer := workload.Mean(spec.Prompt), workload.Mean(spec.Answer)
	var err error
	if spec.Shape == "trace" {
		if l.trace, err = f.trace(w.drill, i); err != nil {
			return nil, err
		}
		if l.trace.HasPrefixes() { // the trace's prefixes replace the drill's system prompts and conversations
			own := *spec
			own.Shared.Prompts, own.Shared.Turns = 0, 0
			spec, l.spec = &own, &own
		}
		prompt, answer = l.trace.Mean()
	}
	if l.rate = spec.Rate; l.rate == 0 && spec.Fill > 0 {
		if l.rate, err = rateForFill(w.drill, spec, prompt, answer); err != nil {
			return nil, err
		}
	}
	if l.trace != nil {
		recorded := 1 / l.trace.Every().Seconds()
		l.rate = cmp.Or(l.rate, recorded)
		l.stretch = recorded / l.rate
	}
	return l, nil
}

// Rate returns the mean requests per second of a load that is not a trace: spec.Rate if set,
// and otherwise the rate that occupies spec.Fill of all slots.
func Rate(d *simulations.Drill, spec *simulations.Load) (float64, error) {
	if spec.Rate != 0 {
		return spec.Rate, nil
	}
	return rateForFill(d, spec, workload.Mean(spec.Prompt), workload.Mean(spec.Answer))
}

// rateForFill returns the rate at which requests of the given size occupy spec.Fill of all
// slots, assuming no prefix cache hits.
func rateForFill(d *simulations.Drill, spec *simulations.Load, prompt, answer float64) (float64, error) {
	rate := 0.0
	shared := max(0, spec.Shared.Turns-1) * (prompt + answer) // earlier turns of the conversation
	if spec.Shared.Prompts > 0 {
		shared += float64(spec.Shared.Tokens)
	}
	prompt += shared
	for i := range d.World.Regions {
		for _, m := range d.World.Regions[i].Models {
			if m.Name != spec.Model {
				continue
			}
			each, err := podThroughput(m, share(spec.Fill), prompt, answer)
			if err != nil {
				return 0, err
			}
			rate += float64(m.Pods) * each
		}
	}
	return rate, nil
}

// podThroughput returns the requests per second of one pod at the given slot utilization.
func podThroughput(m simulations.Model, utilization, prompt, answer float64) (float64, error) {
	kind, err := podkind.Of(&m)
	if err != nil {
		return 0, err
	}
	slots := utilization * float64(m.Slots)
	return slots / kind.Residence(prompt, answer, slots).Seconds(), nil
}

// Pace returns the throughput in requests per second of a pod whose slots are all busy.
// The load must not be a trace.
func Pace(m simulations.Model, spec *simulations.Load) (float64, error) {
	answer := workload.Mean(spec.Answer)
	if m.Speed != nil && spec.Answer.Sigma > 0 {
		answer = max(1, answer-0.5) // drawn lengths are rounded down, and an export allows for that
	}
	return podThroughput(m, 1, workload.Mean(spec.Prompt), answer)
}

// begin schedules arrivals until the end of the drill.
func (l *load) begin() {
	switch {
	case l.trace != nil:
		l.replay(l.rng.IntN(len(l.trace.Requests))) // each seed starts at a different offset
	case l.rate > 0:
		l.next()
	}
}

// next schedules the next Poisson arrival. Arrivals are generated at the peak rate, and each is
// kept with a probability proportional to the load factor of the client's cell.
func (l *load) next() {
	after := workload.Gap(l.rng, l.rate*l.maxFactor)
	if l.w.clock.Now()+after >= l.w.drill.For {
		return
	}
	l.w.clock.After(after, func() {
		c := &l.w.population.clients[l.rng.IntN(len(l.w.population.clients))]
		if l.rng.Float64()*l.maxFactor < l.factor(int(c.cell)) {
			l.startRequest(c, workload.Length(l.rng, l.spec.Prompt), workload.Length(l.rng, l.spec.Answer), nil)
		}
		l.next()
	})
}

// replay schedules the trace from position n onward. Positions past the end loop to the start. A
// surge speeds up the replay in proportion to the load it adds.
func (l *load) replay(n int) {
	round, i := n/len(l.trace.Requests), n%len(l.trace.Requests)
	after := time.Duration(float64(l.trace.Gap(i)) * l.stretch / l.meanFactor())
	if l.w.clock.Now()+after >= l.w.drill.For {
		return
	}
	l.w.clock.After(after, func() {
		l.startRequest(l.pickClient(), l.trace.Requests[i].Prompt, l.trace.Requests[i].Answer, l.trace.Prefixes(i, round))
		l.replay(n + 1)
	})
}

// meanFactor returns the current load factor averaged over all clients.
func (l *load) meanFactor() float64 {
	if len(l.surges) == 0 {
		return 1
	}
	p, sum := &l.w.population, 0.0
	for cell := range p.cells {
		sum += l.factor(cell) * float64(p.first[cell+1]-p.first[cell])
	}
	return sum / float64(len(p.clients))
}

// pickClient draws a client, weighted by the load factor of its cell.
func (l *load) pickClient() *client {
	for {
		c := &l.w.population.clients[l.rng.IntN(len(l.w.population.clients))]
		if len(l.surges) == 0 || l.rng.Float64()*l.maxFactor < l.factor(int(c.cell)) {
			return c
		}
	}
}

// factor returns the current ratio of a cell's load to its mean.
func (l *load) factor(cell int) float64 {
	f := workload.Diurnal(l.spec, l.w.clock.Now(), l.w.population.cells[cell].Location)
	for _, s := range l.surges {
		if s.cells[cell] {
			f *= s.by
		}
	}
	return f
}

// startRequest starts one request with the given token counts. recorded holds the request's prefixes from a
// trace, if any; their tokens are already counted in prompt. Without them, the tokens of the drill's shared
// prefixes are added to prompt.
func (l *load) startRequest(c *client, prompt, answer int, recorded []gpu.Prefix) {
	w := l.w
	w.open++
	w.requestCount++
	if notify := w.observer.Began; notify != nil {
		notify(w.requestCount)
	}
	c, prefixes := l.pickPrefix(c)
	if len(recorded) > 0 {
		prefixes, prompt = recorded, prompt-prefixTokens(recorded)
	}
	q := w.allocRequest()
	*q = request{
		w: w, id: w.requestCount, load: l, client: c, host: &c.hosts[l.name], model: l.spec.Model, arrived: w.clock.Now(), server: -1, front: -1, generation: q.generation,
		work: l.work(prefixes, prompt, answer, core.Permille(l.rng.IntN(int(core.Whole))) < l.spec.Streams),
	}
	q.begin()
}

// allocRequest returns a recycled request, or a new one.
func (w *World) allocRequest() *request {
	last := len(w.idle) - 1
	if last < 0 {
		return new(request)
	}
	q := w.idle[last]
	w.idle = w.idle[:last]
	return q
}

// conversation is a multi-turn chat that is waiting for its next request.
type conversation struct {
	client   *client
	prefixes []gpu.Prefix // prefixes of the next prompt
	due      time.Duration
}

// thinkTime is the pause between turns: reading 150 tokens (about 115 words) at 238 words per
// minute (Brysbaert, 2019), then typing a line.
const thinkTime = 40 * time.Second

// prefixTokens returns the length of the longest prefix.
func prefixTokens(prefixes []gpu.Prefix) int {
	if len(prefixes) == 0 {
		return 0
	}
	return prefixes[len(prefixes)-1].Tokens
}

// pickPrefix returns the client and prompt prefixes for a new request. It continues the oldest
// conversation that is due, or else picks a system prompt for c.
func (l *load) pickPrefix(c *client) (*client, []gpu.Prefix) {
	if len(l.conversations) > 0 && l.conversations[0].due <= l.w.clock.Now() {
		t := l.conversations[0]
		l.conversations = l.conversations[1:]
		return t.client, t.prefixes
	}
	if n := l.spec.Shared.Prompts; n > 0 {
		return c, []gpu.Prefix{{Name: 1 + l.talkDraws.Uint64N(uint64(n)), Tokens: l.spec.Shared.Tokens}}
	}
	return c, nil
}

// maybeContinue decides at random whether the conversation has another turn after q.
func (l *load) maybeContinue(q *request) {
	if q.work.conversation == 0 || l.talkDraws.Float64()*l.spec.Shared.Turns < 1 {
		return
	}
	prefixes := gpu.Continue(q.work.prefixes, q.work.conversation, q.work.prompt+q.work.answer)
	l.conversations = append(l.conversations, conversation{q.client, prefixes, l.w.clock.Now() + thinkTime})
}

// firstConversation is the lowest conversation ID. Conversations and system prompts both name prefixes by
// ID, so it lies above all system prompt IDs.
const firstConversation = 1 << 32

// work builds a request's work from its shared prefixes and its own token counts.
func (l *load) work(prefixes []gpu.Prefix, prompt, answer int, streams bool) work {
	k := work{prompt: prefixTokens(prefixes) + prompt, answer: answer, streams: streams, prefixes: prefixes}
	if l.spec.Shared.Turns > 1 {
		k.conversation = firstConversation + l.w.requestCount
		if n := len(prefixes); n > 0 && prefixes[n-1].Name >= firstConversation {
			k.conversation = prefixes[n-1].Name
		}
	}
	return k
}

// affinity returns the key that the gateway's prompt affinity would yield. Requests share it if
// they have the same system prompt or, without one, the same conversation.
func (k *work) affinity() string {
	switch {
	case len(k.prefixes) > 0:
		return strconv.FormatUint(k.prefixes[0].Name, 36)
	case k.conversation != 0:
		return strconv.FormatUint(k.conversation, 36)
	default:
		return ""
	}
}
