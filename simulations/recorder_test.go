package simulations

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// play feeds one second of requests and load samples to a recorder.
type play func(r *Recorder, second int)

// steady is ten requests, each answered by region 0 in 100 ms and sent once.
func steady(change func(second, i int, q *Request)) play {
	return func(r *Recorder, second int) {
		for i := range 10 {
			q := Request{Arrived: time.Duration(second)*time.Second + time.Duration(i)*time.Millisecond, First: 100 * time.Millisecond, Sent: 1}
			if change != nil {
				change(second, i, &q)
			}
			r.Request(q)
		}
	}
}

// loads records a region's load as two samples around the given value.
func loads(region int, of func(second int) (load, slots float64)) play {
	return func(r *Recorder, second int) {
		load, slots := of(second)
		r.Load(time.Duration(second)*time.Second, region, load-1, slots)
		r.Load(time.Duration(second)*time.Second+time.Second/2, region, load+1, slots)
	}
}

// run records a minute and returns the result of an expectation on its second half.
func run(t *testing.T, e Expectation, plays ...play) Check {
	t.Helper()
	d := DefaultDrill()
	d.For, d.Warm = time.Minute, 10*time.Second
	if e.From == 0 {
		e.From = 30 * time.Second
	}
	d.Want = []Expectation{e}
	if err := d.Check(); err != nil {
		t.Fatal(err)
	}
	r := NewRecorder(d, []core.RegionID{"eu", "us"})
	for second := range 60 {
		for _, p := range plays {
			p(r, second)
		}
	}
	checks := r.Result("rhumb", false).Checks
	if len(checks) != 1 {
		t.Fatalf("%d checks: %+v", len(checks), checks)
	}
	return checks[0]
}

func at(from, to int, change func(*Request)) play {
	return steady(func(second, i int, q *Request) {
		if second >= from && second < to && i == 0 {
			change(q)
		}
	})
}

func TestExpectations(t *testing.T) {
	fail := func(q *Request) { q.Failed, q.Region, q.First = true, -1, 0 }
	cut := func(q *Request) { q.Cut = true }
	slow := func(q *Request) { q.First = time.Second }
	calm := steady(nil)
	shares := func(of func(second int) int) play { // that many of ten go to region 1
		return steady(func(second, i int, q *Request) {
			if i < of(second) {
				q.Region = 1
			}
		})
	}
	swinging := shares(func(second int) int { return 5 + 3*(second/10%2) })
	peak := loads(1, func(second int) (float64, float64) {
		if second >= 40 && second < 45 {
			return 130, 100
		}
		return 50, 100
	})
	gone := loads(1, func(second int) (float64, float64) { // load without slots does not count as overshoot
		if second >= 40 {
			return 999, 0
		}
		return 80, 100
	})
	below := func(x float64) Bound { return Bound{"<=", x} }
	for name, c := range map[string]struct {
		e     Expectation
		plays []play
		value float64
		held  bool
	}{
		"p50 held":                    {Expectation{TTFTp50: below(0.102)}, []play{calm}, 0.1, true},
		"p50 not":                     {Expectation{TTFTp50: Bound{"<", 0.09}}, []play{calm}, 0.1, false},
		"p99 of the span only":        {Expectation{TTFTp99: below(0.2)}, []play{at(0, 30, slow)}, 0.1, true},
		"p99 not":                     {Expectation{TTFTp99: below(0.2)}, []play{at(30, 60, slow)}, 1, false},
		"p99 of nothing":              {Expectation{TTFTp99: Bound{">=", 0}}, nil, 0, false},
		"p99 without a byte":          {Expectation{TTFTp99: below(9)}, []play{steady(func(_, _ int, q *Request) { fail(q) })}, 0, false},
		"no errors":                   {Expectation{Errors: Bound{"=", 0}}, []play{at(0, 30, fail)}, 0, true},
		"errors":                      {Expectation{Errors: Bound{"=", 0}}, []play{at(30, 33, fail)}, 3, false},
		"errors of nothing":           {Expectation{Errors: Bound{"=", 0}}, nil, 0, false},
		"share of errors":             {Expectation{Share: below(0.1)}, []play{at(30, 60, fail)}, 0.1, true},
		"share of errors not":         {Expectation{Share: Bound{"<", 0.1}}, []play{at(30, 60, fail)}, 0.1, false},
		"share of nothing":            {Expectation{Share: below(1)}, nil, 0, false},
		"cut":                         {Expectation{Cut: below(2)}, []play{at(30, 32, cut)}, 2, true},
		"away":                        {Expectation{Away: below(0.05)}, []play{at(30, 60, func(q *Request) { q.Away = true })}, 0.1, false},
		"cut not":                     {Expectation{Cut: Bound{"=", 0}}, []play{at(59, 60, cut)}, 1, false},
		"cut of nothing":              {Expectation{Cut: Bound{"=", 0}}, nil, 0, false},
		"overshoot held":              {Expectation{Overshoot: below(1.3)}, []play{peak}, 1.3, true},
		"overshoot not":               {Expectation{Overshoot: below(1.1)}, []play{peak}, 1.3, false},
		"overshoot elsewhere":         {Expectation{Overshoot: below(1.1), Region: "eu"}, []play{peak, loads(0, func(int) (float64, float64) { return 20, 100 })}, 0.2, true},
		"overshoot in a short window": {Expectation{From: 43 * time.Second, To: 46 * time.Second, Overshoot: below(2)}, []play{peak}, 3.1 / 3, true},
		"overshoot without slots":     {Expectation{Overshoot: below(1)}, []play{gone}, 0.8, true},
		"overshoot of nothing":        {Expectation{Overshoot: below(9), From: 45 * time.Second}, []play{gone}, 0, false},
		"recovered at once":           {Expectation{Recovered: Bound{"=", 0}}, []play{calm}, 0, true},
		"recovered from errors":       {Expectation{Recovered: below(5)}, []play{at(30, 35, fail)}, 5, true},
		"recovered from a cut":        {Expectation{Recovered: below(5)}, []play{at(38, 40, cut)}, 10, false},
		// A five-second window that ends before the slow second is healthy.
		"recovered from slowness": {Expectation{Recovered: below(8)}, []play{at(30, 38, slow)}, 6, true}, // two slow requests are ignored
		"never recovered":         {Expectation{Recovered: below(99)}, []play{at(30, 60, fail)}, 30, false},
		"recovered of nothing":    {Expectation{Recovered: below(99)}, nil, 0, false},
		"recovered to what":       {Expectation{Recovered: below(99)}, []play{at(0, 60, func(q *Request) { q.Arrived = max(q.Arrived, 30*time.Second) })}, 0, true},
		"nothing to recover to": {Expectation{From: 11 * time.Second, Recovered: below(99)}, []play{steady(func(second, _ int, q *Request) {
			if second < 11 {
				fail(q)
			}
		})}, 0, false},
		"served":               {Expectation{Region: "us", Served: Bound{">=", 0.3}}, []play{shares(func(int) int { return 3 })}, 0.3, true},
		"served not":           {Expectation{Region: "us", Served: Bound{">", 0.3}}, []play{shares(func(int) int { return 3 })}, 0.3, false},
		"served of nothing":    {Expectation{Region: "us", Served: below(1)}, nil, 0, false},
		"turns":                {Expectation{Turns: below(1)}, []play{swinging}, 1, true},
		"turns not":            {Expectation{Turns: Bound{"=", 0}, Region: "us", From: 10 * time.Second}, []play{swinging}, 3, false},
		"turns of a small way": {Expectation{Turns: Bound{"=", 0}}, []play{shares(func(second int) int { return 5 + second/10%2 })}, 0, true},
		"turns of one way":     {Expectation{Turns: Bound{"=", 0}}, []play{shares(func(second int) int { return second / 6 })}, 0, true},
		"turns of nothing":     {Expectation{Turns: below(9)}, []play{steady(func(_, _ int, q *Request) { fail(q) })}, 0, false},
		"repeated":             {Expectation{Repeated: below(1.1)}, []play{at(30, 60, func(q *Request) { q.Sent = 2 })}, 1.1, true},
		"repeated not":         {Expectation{Repeated: below(1.1)}, []play{at(30, 60, func(q *Request) { q.Sent = 3 })}, 1.2, false},
		"repeated of nothing":  {Expectation{Repeated: below(9)}, nil, 0, false},
	} {
		got := run(t, c.e, c.plays...)
		if math.Abs(got.Value-c.value) > 0.017*c.value || got.Held != c.held || (got.Note != "") != (got.Value == 0 && !got.Held || name == "never recovered") {
			t.Errorf("%s: %+v, want %g, %t", name, got, c.value, c.held)
		}
	}
}

func TestResult(t *testing.T) {
	d := DefaultDrill()
	d.For, d.Warm, d.Seed = 3*time.Second, time.Second, 7
	d.Want = []Expectation{{From: time.Second, To: 2 * time.Second, Region: "us", TTFTp99: Bound{"<", 1.5}, Served: Bound{">=", 0.5}}}
	make1 := func() *Result {
		r := NewRecorder(d, []core.RegionID{"eu", "us"})
		r.Event(2*time.Second, "second %d", 2)
		r.Event(0, "first")
		r.Load(500*time.Millisecond, 1, 8, 16)
		r.Load(900*time.Millisecond, 1, 24, 16)
		for _, q := range []Request{
			{Arrived: 0, Region: 0, First: time.Millisecond, Sent: 1},
			{Arrived: 1500 * time.Millisecond, Region: 1, First: 50 * time.Millisecond, Sent: 2, Resumed: true, Forwarded: true, Away: true},
			{Arrived: 2999 * time.Millisecond, Region: -1, Failed: true},
			{Arrived: 3 * time.Second, Region: 1}, {Arrived: -1, Region: 1},
		} {
			r.Request(q)
		}
		return r.Result("rhumb", true)
	}
	got := make1()
	if got.Drill != "default" || got.Seed != 7 || !got.Live || got.Requests != 3 || len(got.Seconds) != 3 || got.Events[0].What != "first" || got.Events[1].What != "second 2" {
		t.Errorf("%+v", got)
	}
	if s := got.Seconds[1]; s.Requests != 1 || s.Sent != 2 || !slices.Equal(s.Served, []int{0, 1}) || !slices.Equal(s.Load, []float64{0, 16}) || !slices.Equal(s.Slots, []float64{0, 16}) || math.Abs(s.P50-50) > 1 {
		t.Errorf("the second second: %+v", s)
	}
	if w := got.Totals; w.Requests != 2 || w.Errors != 1 || w.Resumed != 1 || w.Forwarded != 1 || w.Away != 1 || w.Overshoot != 1 || w.P99 < 49*time.Millisecond || w.P999 > 51*time.Millisecond {
		t.Errorf("totals: %+v", w)
	}
	if len(got.Checks) != 2 || got.Checks[0].What != "1s-2s ttft_p99 < 1.5s" || got.Checks[1].What != "1s-2s us served >= 0.5" || !got.Held() {
		t.Errorf("checks: %+v", got.Checks)
	}
	a, errA := json.Marshal(got)
	b, errB := json.Marshal(make1())
	if errA != nil || errB != nil || string(a) != string(b) {
		t.Errorf("two runs differ, or can't be written: %v, %v", errA, errB)
	}
}

func TestVerdict(t *testing.T) {
	for _, c := range []struct {
		awaits string
		held   bool
		want   Verdict
		ok     bool
	}{{"", true, Held, true}, {"", false, Failed, false}, {"more", false, Awaited, true}, {"more", true, Stale, false}} {
		r := &Result{Checks: []Check{{Held: true}, {Held: c.held}}}
		if got := r.Verdict(&Drill{Awaits: c.awaits}); got != c.want || got.OK() != c.ok {
			t.Errorf("awaits %q, held %t: %s, %t", c.awaits, c.held, got, got.OK())
		}
	}
}

func TestRecordingDoesNotAllocate(t *testing.T) {
	r := NewRecorder(DefaultDrill(), []core.RegionID{"eu", "us", "ap"})
	q := Request{Arrived: time.Second, First: time.Second, Sent: 1, Away: true}
	if n := testing.AllocsPerRun(1000, func() { r.Request(q); r.Load(time.Second, 1, 2, 3) }); n > 0.01 {
		t.Errorf("%g allocations a request", n)
	}
}

func BenchmarkRequest(b *testing.B) {
	r := NewRecorder(DefaultDrill(), []core.RegionID{"eu", "us", "ap"})
	for i := range b.N {
		r.Request(Request{Arrived: time.Duration(i%120) * time.Second, First: time.Duration(i&0xff) * time.Millisecond, Region: i % 3, Sent: 1, Away: i&1 > 0})
	}
}

func TestFaultFormatting(t *testing.T) {
	for want, f := range map[string]Fault{
		"slow region eu pods 2 by 2.5 for 10s": {At: time.Second, Do: Slow, Region: "eu", Pods: 2, By: 2.5, For: 10 * time.Second},
		"fail region eu share 0.3":             {Do: Fail, Region: "eu", Share: 300},
		"lose-resolver resolver 0":             {Do: LoseResolver},
	} {
		if got := f.String(); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// TestResultIsOrderIndependent checks that the result does not depend on the order in which requests
// end.
func TestResultIsOrderIndependent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := DefaultDrill()
		d.For, d.Warm = 12*time.Second, 2*time.Second
		b := Bound{"<=", 1}
		d.Want = []Expectation{{From: 4 * time.Second, Region: "us", TTFTp50: b, TTFTp99: b, Errors: b, Share: b, Cut: b, Overshoot: b, Recovered: b, Served: b, Turns: b, Repeated: b}}
		requests := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) Request {
			return Request{
				Arrived: time.Duration(rapid.IntRange(-1, 13_000).Draw(t, "ms")) * time.Millisecond,
				First:   time.Duration(rapid.IntRange(0, 5_000).Draw(t, "first")) * time.Millisecond,
				Region:  rapid.IntRange(-1, 1).Draw(t, "region"), Sent: rapid.IntRange(0, 3).Draw(t, "sent"),
				Failed: rapid.Bool().Draw(t, "failed"), Cut: rapid.Bool().Draw(t, "cut"), Away: rapid.Bool().Draw(t, "away"),
			}
		}), 0, 200).Draw(t, "requests")
		result := func(requests []Request) *Result {
			r := NewRecorder(d, []core.RegionID{"eu", "us"})
			for _, q := range requests {
				r.Request(q)
			}
			return r.Result("rhumb", false)
		}
		one, other := result(requests), result(rapid.Permutation(requests).Draw(t, "order"))
		if !reflect.DeepEqual(one, other) {
			t.Fatalf("%+v, and in another order %+v", one, other)
		}
		if _, err := json.Marshal(one); err != nil {
			t.Fatal(err)
		}
		if w := one.Totals; w.P50 > w.P99 || w.P99 > w.P999 || w.Errors > w.Requests {
			t.Fatalf("totals: %+v", w)
		}
		for _, c := range one.Checks {
			if c.Held && c.Note != "" {
				t.Fatalf("check held without data: %+v", c)
			}
		}
	})
}

// TestRecoveredTotal checks Totals.Recovered for a region loss that causes errors for a while.
func TestRecoveredTotal(t *testing.T) {
	for _, c := range []struct {
		fault  time.Duration // 0 for none
		failed int           // until this second
		want   time.Duration
	}{
		{30 * time.Second, 37, 7 * time.Second},
		{30 * time.Second, 60, Never},
		{30 * time.Second, 0, 0},
		{0, 37, 0},
		{5 * time.Second, 37, 0}, // while the world warms up
	} {
		d := DefaultDrill()
		d.For, d.Warm = time.Minute, 10*time.Second
		if c.fault > 0 {
			d.Timeline = []Fault{{At: c.fault, Do: LoseRegion, Region: "us"}}
		}
		r := NewRecorder(d, []core.RegionID{"eu", "us"})
		p := steady(func(second, i int, q *Request) { q.Failed = i == 0 && second >= 30 && second < c.failed })
		for second := range 60 {
			p(r, second)
		}
		if got := r.Result("rhumb", false).Totals.Recovered; got != c.want {
			t.Errorf("%+v: recovered after %s", c, got)
		}
	}
}
