package pool_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

func TestIdlePodTakesARequestAfterAnyGauges(t *testing.T) {
	counts := rapid.SampledFrom([]int{0, 1, 2, 4, 8, 300, -1})
	rapid.Check(t, func(t *rapid.T) {
		o := pool.DefaultOptions()
		o.Infer = true
		p := readyWith(o, rapid.SampledFrom([]string{"a=llama", "a=llama:1", "a=llama:256"}).Draw(t, "pod"))
		batch := rapid.SampledFrom([]int{0, 0, 0, 4}).Draw(t, "batch")
		now := epoch
		report := func(f core.Facts, after time.Duration) {
			now = now.Add(after)
			f.At = now
			f.Batch = batch
			p.SetFacts(now, "a", "llama", f)
			p.Tick(now)
		}
		for range 30 {
			f := core.Facts{
				Active:  counts.Draw(t, "running"),
				Waiting: counts.Draw(t, "waiting"),
				KV:      rapid.SampledFrom([]core.Permille{0, 1, 400, 950, 1000}).Draw(t, "kv"),
			}
			every := rapid.SampledFrom([]time.Duration{time.Second, 100 * time.Millisecond, 20 * time.Second}).Draw(t, "interval")
			for range rapid.IntRange(1, 25).Draw(t, "reports") {
				report(f, every)
			}
			if rapid.Bool().Draw(t, "stays busy") {
				continue
			}
			report(core.Facts{}, time.Second)
			lease, refusal := p.Claim(now, core.Query{Request: core.Request{Model: "llama"}})
			if refusal != pool.Claimed {
				t.Fatalf("got %v from %+v", refusal, p.Pods())
			}
			lease.Done(now, core.Outcome{End: core.EndClientGone})
		}
	})
}

// Release 0.6.0 could save that a pod was full with no request.
func TestSavedProofOfNothingSparesTheOthers(t *testing.T) {
	const whole = `{"model":"llama","pod":"b","running":5,"full":true}`
	p := pool.New(pool.DefaultOptions())
	if err := p.RestoreProofs([]byte(`{"version":1,"proofs":[{"model":"llama","pod":"a","running":0,"full":true},` + whole + `]}`)); err != nil {
		t.Fatal(err)
	}
	p.SetPods(epoch, pods("a=llama b=llama"))
	if got := string(p.Proofs()); got != `{"version":1,"proofs":[`+whole+`]}` {
		t.Errorf("got %s", got)
	}
}

const engineStep = 50 * time.Millisecond

// hidingEngine is a pod that runs its oldest requests, and whose gauges count the others as running too.
type hidingEngine struct {
	pool   *pool.Pool
	random *rand.Rand
	fits   int
	tokens int // the least in a response, and half of the most

	elapsed time.Duration
	streams []*engineStream
	gauge   int
	kind    gaugeKind
}

type gaugeKind uint8

const (
	countsAllAtEnds gaugeKind = iota // changes only when a response ends
	countsAll
	countsPrepared // leaves out requests during their own delay
)

type engineStream struct {
	lease       *pool.Lease
	sent, ready time.Duration
	made, limit int
}

// newHidingEngine returns an idle engine that has just served a user.
func newHidingEngine(seed uint64, fits, tokens int) *hidingEngine {
	e := &hidingEngine{pool: inferring("a=llama"), random: rand.New(rand.NewPCG(seed, 0)), fits: fits, tokens: 5, kind: gaugeKind(seed % 2)}
	for range 4 + seed%3 {
		e.offer("user", core.ClassNormal, 0)
		for len(e.streams) > 0 {
			e.step()
		}
	}
	e.tokens = tokens
	return e
}

// offer reports whether the pool admits a request, which is late by ownDelay for a reason of its own.
func (e *hidingEngine) offer(key string, class core.Class, ownDelay time.Duration) bool {
	l, _ := e.pool.Claim(at(e.elapsed), core.Query{Request: core.Request{Model: "llama", Key: key, Class: class, Streams: true, PromptBytes: 200}})
	if l != nil {
		e.streams = append(e.streams, &engineStream{lease: l, sent: e.elapsed, ready: e.elapsed + ownDelay, limit: e.tokens + e.random.IntN(e.tokens)})
	}
	return l != nil
}

// fill offers a job's requests until the engine holds the given number of streams.
func (e *hidingEngine) fill(streams int, class core.Class) {
	for len(e.streams) < streams {
		if !e.offer("job", class, 0) {
			return
		}
	}
}

func (e *hidingEngine) step() {
	e.elapsed += engineStep
	now, held := at(e.elapsed), len(e.streams)
	prepared := 0
	for _, s := range e.streams[:min(held, e.fits)] {
		if e.elapsed <= s.ready+engineStep {
			continue
		}
		prepared++
		s.made++
		s.lease.Progress().Mark()
		switch s.made {
		case 1:
			s.lease.RecordFirstToken(now, e.elapsed-s.sent, 200)
		case s.limit:
			s.lease.Done(now, core.Outcome{End: core.EndServed, Took: e.elapsed - s.sent})
		}
	}
	e.streams = slices.DeleteFunc(e.streams, func(s *engineStream) bool { return s.made == s.limit })
	switch {
	case e.kind == countsPrepared:
		e.gauge = prepared
	case e.kind == countsAll, len(e.streams) < held:
		e.gauge = len(e.streams)
	}
	if e.elapsed%time.Second == 0 {
		e.pool.SetFacts(now, "a", "llama", core.Facts{Active: e.gauge, KV: 50, At: now})
	}
	if e.elapsed%pool.TickEvery == 0 {
		e.pool.Tick(now)
	}
}

func (e *hidingEngine) slots() int { return e.pool.Pods()[0].Slots }

// The job's waits make it atypical for as long as the user's prompt responses are remembered.
func TestOneSendersHiddenQueueMovesToTheGateway(t *testing.T) {
	const fits = 16
	for _, class := range []core.Class{core.ClassLow, core.ClassNormal} {
		for seed := range uint64(12) {
			e := newHidingEngine(seed, fits, 40)
			for began := e.elapsed; e.elapsed-began < 50*time.Second; e.step() {
				before := len(e.streams)
				e.fill(80, class)
				age, held := e.elapsed-began, len(e.streams)
				isOverfilled := held > before && held > 5*fits/2
				if age > 8*time.Second && isOverfilled {
					t.Fatalf("%v, seed %d: after %v the pod is filled to %d", class, seed, age, held)
				}
				if age > time.Second && held < fits*3/4 {
					t.Fatalf("%v, seed %d: after %v the pod has only %d requests", class, seed, age, held)
				}
			}
			if e.slots() > fits {
				t.Errorf("%v, seed %d: the pod was not found full: %s", class, seed, show(e.pool))
			}
		}
	}
}

func TestSlowSenderOnARoomyPod(t *testing.T) {
	for name, c := range map[string]struct {
		userEvery time.Duration
		gauge     gaugeKind
		isLimited bool
	}{
		"a user passes its streams": {3 * time.Second, countsAll, false},
		"the gauges leave them out": {20 * time.Second, countsPrepared, false},
		"it looks like a queue":     {20 * time.Second, countsAll, true},
	} {
		e := newHidingEngine(1, 1000, 40)
		e.kind = c.gauge
		wasLimited := false
		for began := e.elapsed; e.elapsed-began < time.Minute; e.step() {
			age := e.elapsed - began
			if age%c.userEvery == 0 && !e.offer("user", core.ClassNormal, 0) {
				t.Fatalf("%s: after %v the user must wait: %s", name, age, show(e.pool))
			}
			if age%(4*engineStep) == 0 && !e.offer("job", core.ClassNormal, 3*time.Second) {
				wasLimited = wasLimited || age > 5*time.Second // until then the pod's window opens
			}
		}
		if wasLimited != c.isLimited || e.slots() < 30 {
			t.Errorf("%s: the job was limited: %t; %s", name, wasLimited, show(e.pool))
		}
	}
}
