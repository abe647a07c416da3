package engine

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
	"github.com/rhumb-lb/rhumb/simulations/engine/trace"
	"github.com/rhumb-lb/rhumb/simulations/internal/workload"
)

// load is a stream of requests for one model.
type load struct {
	w      *World
	spec   *simulations.Load
	name   int     // the first load of its model: they ask for the same name
	rate   float64 // per second, on average
	most   float64 // of any place's factor, at any time
	rng    *rand.Rand
	surges []surge
	talks  []talk // that go on, the one that paused first is the first
	// A trace is replayed with its gaps so many times as long.
	trace   *trace.Trace
	stretch float64
}

// surge is a place with more load for a while.
type surge struct {
	cells []bool
	by    float64
}

func (w *World) newLoad(spec *simulations.Load, i int) (*load, error) {
	l := &load{w: w, spec: spec, rng: LoadDraws(w.drill, i), most: workload.MaxFactor(w.drill, spec)}
	l.name = slices.IndexFunc(w.drill.Load, func(x simulations.Load) bool { return x.Model == spec.Model })
	prompt, answer := workload.Mean(spec.Prompt), workload.Mean(spec.Answer)
	var err error
	if spec.Shape == "trace" {
		if l.trace, err = trace.Read(spec.Trace); err != nil {
			return nil, fmt.Errorf("load[%d].trace: %w", i, err)
		}
		prompt, answer = l.trace.Mean()
	}
	if l.rate = spec.Rate; l.rate == 0 && spec.Fill > 0 {
		if l.rate, err = fills(w.drill, spec, prompt, answer); err != nil {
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

// Rate is how many requests a second a load of a drill is on average that is no trace: as
// many as it says, or as hold its share of all slots.
func Rate(d *simulations.Drill, spec *simulations.Load) (float64, error) {
	if spec.Rate != 0 {
		return spec.Rate, nil
	}
	return fills(d, spec, workload.Mean(spec.Prompt), workload.Mean(spec.Answer))
}

// fills is the rate at which a load of requests of so many tokens holds its share of all
// slots, if pods had to read all of each prompt.
func fills(d *simulations.Drill, spec *simulations.Load, prompt, answer float64) (float64, error) {
	rate := 0.0
	before := max(0, spec.Shared.Turns-1) * (prompt + answer) // in its conversation
	if spec.Shared.Prompts > 0 {
		before += float64(spec.Shared.Tokens)
	}
	prompt += before
	for i := range d.World.Regions {
		for _, m := range d.World.Regions[i].Models {
			if m.Name != spec.Model {
				continue
			}
			each, err := pace(m, share(spec.Fill), prompt, answer)
			if err != nil {
				return 0, err
			}
			rate += float64(m.Pods) * each
		}
	}
	return rate, nil
}

// pace is how many requests a second one pod answers with a share of its slots taken.
func pace(m simulations.Model, taken, prompt, answer float64) (float64, error) {
	kind, err := gpu.ByName(m.GPU)
	if err != nil {
		return 0, err
	}
	slots := taken * float64(m.Slots)
	return slots / kind.Residence(prompt, answer, slots).Seconds(), nil
}

// Pace is how many requests of a load that is no trace a pod can answer in a second, with
// all of its slots.
func Pace(m simulations.Model, spec *simulations.Load) (float64, error) {
	return pace(m, 1, workload.Mean(spec.Prompt), workload.Mean(spec.Answer))
}

// begin lets requests come until the end of the drill.
func (l *load) begin() {
	switch {
	case l.trace != nil:
		l.follow(l.rng.IntN(len(l.trace.Requests))) // each seed has another part of it
	case l.rate > 0:
		l.next()
	}
}

// next plans the next arrival of a Poisson process, of whose arrivals as many are left
// out as the place of each has less than the most.
func (l *load) next() {
	after := workload.Gap(l.rng, l.rate*l.most)
	if l.w.clock.Now()+after >= l.w.drill.For {
		return
	}
	l.w.clock.After(after, func() {
		c := &l.w.people.clients[l.rng.IntN(len(l.w.people.clients))]
		if l.rng.Float64()*l.most < l.factor(int(c.cell)) {
			l.one(c, workload.Length(l.rng, l.spec.Prompt), workload.Length(l.rng, l.spec.Answer))
		}
		l.next()
	})
}

// follow replays a trace from a request on, which comes its gap from now. Where a crowd
// adds to the load, time in the trace goes faster by as much.
func (l *load) follow(i int) {
	after := time.Duration(float64(l.trace.Gap(i)) * l.stretch / l.crowd())
	if l.w.clock.Now()+after >= l.w.drill.For {
		return
	}
	l.w.clock.After(after, func() {
		l.one(l.anybody(), l.trace.Requests[i].Prompt, l.trace.Requests[i].Answer)
		l.follow((i + 1) % len(l.trace.Requests))
	})
}

// crowd is the load of all clients over its mean, now.
func (l *load) crowd() float64 {
	if len(l.surges) == 0 {
		return 1
	}
	p, sum := &l.w.people, 0.0
	for cell := range p.cells {
		sum += l.factor(cell) * float64(p.first[cell+1]-p.first[cell])
	}
	return sum / float64(len(p.clients))
}

// anybody is a client, drawn by the load of its place.
func (l *load) anybody() *client {
	for {
		c := &l.w.people.clients[l.rng.IntN(len(l.w.people.clients))]
		if len(l.surges) == 0 || l.rng.Float64()*l.most < l.factor(int(c.cell)) {
			return c
		}
	}
}

// factor is a place's load over its mean, now.
func (l *load) factor(cell int) float64 {
	f := workload.Diurnal(l.spec, l.w.clock.Now(), l.w.people.cells[cell].Location)
	for _, s := range l.surges {
		if s.cells[cell] {
			f *= s.by
		}
	}
	return f
}

// one is one client's request.
func (l *load) one(c *client, prompt, answer int) {
	w := l.w
	w.open++
	w.made++
	if told := w.watch.Began; told != nil {
		told(w.made)
	}
	c, begins := l.context(c)
	q := w.request()
	*q = request{
		w: w, id: w.made, load: l, client: c, kept: &c.kept[l.name], model: l.spec.Model, arrived: w.clock.Now(), server: -1, front: -1, asked: q.asked,
		work: l.work(begins, prompt, answer, regions.Permille(l.rng.IntN(int(regions.Whole))) < l.spec.Streams),
	}
	q.begin()
}

// request is memory for a request, of one that has ended if there is any.
func (w *World) request() *request {
	last := len(w.idle) - 1
	if last < 0 {
		return new(request)
	}
	q := w.idle[last]
	w.idle = w.idle[:last]
	return q
}

// talk is a conversation between two of its requests.
type talk struct {
	client *client
	begins []gpu.Prefix // of its next prompt
	back   time.Duration
}

// thinks is how long it takes to read an answer of 150 tokens, some 115 words, at the 238
// words a minute of readers of English (Brysbaert, 2019), and to write a line.
const thinks = 40 * time.Second

// said is how many tokens of a prompt came before its own.
func said(begins []gpu.Prefix) int {
	if len(begins) == 0 {
		return 0
	}
	return begins[len(begins)-1].Tokens
}

// context gives a request what its prompt begins with: that of the conversation that has
// paused for longest, whose client sends it then, or a system prompt.
func (l *load) context(c *client) (*client, []gpu.Prefix) {
	if len(l.talks) > 0 && l.talks[0].back <= l.w.clock.Now() {
		t := l.talks[0]
		l.talks = l.talks[1:]
		return t.client, t.begins
	}
	if n := l.spec.Shared.Prompts; n > 0 {
		return c, []gpu.Prefix{{Name: 1 + l.rng.Uint64N(uint64(n)), Tokens: l.spec.Shared.Tokens}}
	}
	return c, nil
}

// answered lets a conversation go on, or not, after a request of it was.
func (l *load) answered(q *request) {
	if q.work.talk == 0 || l.rng.Float64()*l.spec.Shared.Turns < 1 {
		return
	}
	begins := gpu.Continue(q.work.begins, q.work.talk, q.work.prompt+q.work.answer)
	l.talks = append(l.talks, talk{q.client, begins, l.w.clock.Now() + thinks})
}

// firstTalk is above all system prompts' names.
const firstTalk = 1 << 32

// work makes a request's, with what it begins with.
func (l *load) work(begins []gpu.Prefix, prompt, answer int, streams bool) work {
	k := work{prompt: said(begins) + prompt, answer: answer, streams: streams, begins: begins}
	if l.spec.Shared.Turns > 1 {
		k.talk = firstTalk + l.w.made
		if n := len(begins); n > 0 && begins[n-1].Name >= firstTalk {
			k.talk = begins[n-1].Name
		}
	}
	return k
}

// affinity is how a prompt begins, as the gateway's affinity by prompt has it: for requests
// of one system prompt or, where there is none, of one conversation the same.
func (k *work) affinity() string {
	switch {
	case len(k.begins) > 0:
		return strconv.FormatUint(k.begins[0].Name, 36)
	case k.talk != 0:
		return strconv.FormatUint(k.talk, 36)
	default:
		return ""
	}
}
