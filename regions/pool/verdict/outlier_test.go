package verdict_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// epoch is where the tests' time begins.
var epoch = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// step is a timed event and the expected state, such as "warming 3".
type step struct {
	at     time.Duration
	kind   verdict.EventKind
	waited bool
	want   string
}

const slots = 8

func show(s *verdict.OutlierState) string {
	text := s.Pod().String()
	if s.Pod() == core.PodWarming {
		text += fmt.Sprint(" ", s.Open(slots))
	}
	if s.Trial() {
		text += " on trial"
	}
	return text
}

func TestSteps(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	for _, c := range []struct {
		name  string
		steps []step
	}{
		{"an idle pod opens by time", []step{
			{0, verdict.EventUp, false, "warming 1"},
			{1400 * ms, verdict.EventTick, false, "warming 1"},
			{1500 * ms, verdict.EventTick, false, "warming 2"},
			{5 * s, verdict.EventTick, false, "warming 4"},
			{9900 * ms, verdict.EventTick, false, "warming 7"},
			{10 * s, verdict.EventTick, false, "ready"},
		}},
		{"one look after the whole time is enough", []step{
			{0, verdict.EventUp, false, "warming 1"},
			{time.Hour, verdict.EventTick, false, "ready"},
		}},
		{"results double it", []step{
			{0, verdict.EventUp, true, "warming 1"},
			{100 * ms, verdict.EventAnswered, true, "warming 2"},
			{200 * ms, verdict.EventAnswered, true, "warming 3"},
			{200 * ms, verdict.EventAnswered, true, "warming 4"},
			{300 * ms, verdict.EventAnswered, true, "warming 5"},
			{300 * ms, verdict.EventAnswered, true, "warming 6"},
			{300 * ms, verdict.EventAnswered, true, "warming 7"},
			{300 * ms, verdict.EventAnswered, true, "ready"},
		}},
		{"a pod that stalls its first request gets no more", []step{
			{0, verdict.EventUp, false, "warming 1"},
			{0, verdict.EventTick, true, "warming 1"},
			{time.Hour, verdict.EventTick, true, "warming 1"},
			{time.Hour, verdict.EventAnswered, false, "warming 2"},
			{time.Hour + 5*s, verdict.EventTick, false, "warming 5"},
		}},
		{"a failure halves", []step{
			{0, verdict.EventUp, false, "warming 1"},
			{8600 * ms, verdict.EventTick, true, "warming 7"},
			{9 * s, verdict.EventFailed, true, "warming 3"},
			{9 * s, verdict.EventFailed, true, "warming 1"},
			{9 * s, verdict.EventFailed, true, "warming 1"},
			{9 * s, verdict.EventAnswered, true, "warming 2"},
		}},
		{"a pod that was never seen down is ready at once", []step{
			{0, verdict.EventKnown, false, "ready"},
			{s, verdict.EventUp, false, "warming 1"}, // probes restart slow start
			{2 * s, verdict.EventKnown, false, "warming 1"},
		}},
		{"evidence is reset", []step{
			{0, verdict.EventKnown, false, "ready"},
			{s, verdict.EventEjected, false, "ejected"},
			{2 * s, verdict.EventKnown, false, "ejected"}, // a successful probe does not end an ejection
			{2 * s, verdict.EventUp, false, "ejected"},
			{3 * s, verdict.EventDown, false, "gone"},
			{4 * s, verdict.EventUp, false, "warming 1"},
		}},
		{"each ejection is twice as long", []step{
			{0, verdict.EventKnown, false, "ready"},
			{0, verdict.EventEjected, false, "ejected"},
			{5*s - ms, verdict.EventTick, false, "ejected"},
			{5 * s, verdict.EventTick, false, "warming 1 on trial"},
			{5 * s, verdict.EventEjected, false, "ejected"},
			{15*s - ms, verdict.EventTick, false, "ejected"},
			{15 * s, verdict.EventTick, false, "warming 1 on trial"},
			{15 * s, verdict.EventEjected, false, "ejected"},
			{35*s - ms, verdict.EventTick, false, "ejected"},
			{35 * s, verdict.EventTick, false, "warming 1 on trial"},
		}},
		{"good minutes are forgotten ejections", []step{
			{0, verdict.EventKnown, false, "ready"},
			{0, verdict.EventEjected, false, "ejected"},
			{5 * s, verdict.EventTick, false, "warming 1 on trial"},
			{5 * s, verdict.EventEjected, false, "ejected"},
			{15 * s, verdict.EventTick, true, "warming 1 on trial"},
			{15 * s, verdict.EventAnswered, false, "warming 2 on trial"},
			{15 * s, verdict.EventServed, false, "warming 2"},
			{30 * s, verdict.EventTick, false, "ready"},
			{135 * s, verdict.EventEjected, false, "ejected"}, // two minutes after its return: both are forgotten
			{140*s - ms, verdict.EventTick, false, "ejected"},
			{140 * s, verdict.EventTick, false, "warming 1 on trial"},
		}},
		{"a pardon is a return before time", []step{
			{0, verdict.EventKnown, false, "ready"},
			{0, verdict.EventPardoned, false, "ready"},
			{0, verdict.EventEjected, false, "ejected"},
			{s, verdict.EventPardoned, false, "warming 1 on trial"},
		}},
		{"an ejected pod's last requests change nothing", []step{
			{0, verdict.EventKnown, true, "ready"},
			{0, verdict.EventEjected, true, "ejected"},
			{s, verdict.EventAnswered, true, "ejected"},
			{s, verdict.EventServed, true, "ejected"},
			{s, verdict.EventFailed, true, "ejected"},
			{5 * s, verdict.EventTick, false, "warming 1 on trial"},
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			p, state := verdict.DefaultOutlierPolicy(), verdict.OutlierState{}
			for i, x := range c.steps {
				state = p.Step(state, verdict.Event{Kind: x.kind, Slots: slots, Waited: x.waited}, epoch.Add(x.at))
				if got := show(&state); got != x.want {
					t.Fatalf("step %d at %v: %s, want %s", i+1, x.at, got, x.want)
				}
			}
		})
	}
}

func TestHoldIsBounded(t *testing.T) {
	p, s, now := verdict.DefaultOutlierPolicy(), verdict.OutlierState{}, epoch
	s = p.Step(s, verdict.Event{Kind: verdict.EventKnown, Slots: slots}, now)
	var holds []string
	for range 9 {
		s = p.Step(s, verdict.Event{Kind: verdict.EventEjected, Slots: slots}, now)
		holds = append(holds, s.Until().Sub(now).String())
		now = s.Until()
		s = p.Step(s, verdict.Event{Kind: verdict.EventTick, Slots: slots}, now)
	}
	if got, want := strings.Join(holds, " "), "5s 10s 20s 40s 1m20s 2m40s 5m0s 5m0s 5m0s"; got != want {
		t.Errorf("held for %s, want %s", got, want)
	}
}

// TestErrs: five failures in a row, with nothing served between them; one while
// the pod is on trial.
func TestErrs(t *testing.T) {
	p := verdict.DefaultOutlierPolicy()
	for _, c := range []struct {
		history string // F: failed, R: refused, S: served, A: answered, E: ejected and back
		want    bool
	}{
		{"", false},
		{"FFFF", false},
		{"FFFFF", true},
		{"FFFFSF", false},
		{"FFFFAF", true}, // streams that begin and break
		{"RRRR", false},
		{"RRRSR", false},
		{"RSRSRSRSR", true}, // the completed requests predate the rejections
		{"RRRARR", true},
		{"RRRASRR", false},
		{"FFFFE", false},
		{"EF", true},
		{"EAF", true},
		{"ESF", false},
		{"ESFFFFF", true},
	} {
		s, now := verdict.OutlierState{}, epoch
		do := func(k verdict.EventKind) { s = p.Step(s, verdict.Event{Kind: k, Slots: slots}, now) }
		do(verdict.EventKnown)
		for _, x := range c.history {
			switch x {
			case 'F':
				do(verdict.EventFailed)
			case 'R':
				do(verdict.EventRefused)
			case 'S':
				do(verdict.EventServed)
			case 'A':
				do(verdict.EventAnswered)
			case 'E':
				do(verdict.EventEjected)
				now = s.Until()
				do(verdict.EventTick)
			}
		}
		if got := p.Errs(&s); got != c.want {
			t.Errorf("%q: %v, want %v", c.history, got, c.want)
		}
	}
}

func TestEjectionLimit(t *testing.T) {
	for taking := range 20 {
		ejected := 0
		for verdict.MayEject(taking, ejected) {
			ejected++
		}
		if ejected != taking/2 || verdict.TooManyEjected(taking, ejected) {
			t.Errorf("of %d, %d may be out", taking, ejected)
		}
		if !verdict.TooManyEjected(taking, ejected+1) {
			t.Errorf("%d of %d out is too much", ejected+1, taking)
		}
	}
}

// TestOpenIsBounded: whatever happens, a pod that takes requests has between one
// slot and all of them open, and one that does not has none.
func TestOpenIsBounded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p, s, now := verdict.DefaultOutlierPolicy(), verdict.OutlierState{}, epoch
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			now = now.Add(time.Duration(rapid.Int64Range(0, int64(20*time.Second)).Draw(t, "passed")))
			n := rapid.IntRange(1, 64).Draw(t, "slots")
			kind := verdict.EventKind(rapid.IntRange(int(verdict.EventTick), int(verdict.EventPardoned)).Draw(t, "kind"))
			s = p.Step(s, verdict.Event{Kind: kind, Slots: n, Waited: rapid.Bool().Draw(t, "waited")}, now)
			open := s.Open(n)
			if s.Pod().Takes() != (open > 0) || open > n || s.Pod() == core.PodReady && open != n {
				t.Fatalf("%v with %d of %d open", s.Pod(), open, n)
			}
			if s.Pod() == core.PodEjected && !s.Until().After(now) {
				t.Fatalf("ejected until %v, at %v", s.Until(), now)
			}
		}
	})
}

// TestTickFrequencyIndependence checks that the tick frequency does not affect the result.
func TestTickFrequencyIndependence(t *testing.T) {
	p := verdict.DefaultOutlierPolicy()
	for _, every := range []time.Duration{700 * time.Nanosecond, 333 * time.Microsecond, 7 * time.Millisecond} {
		s := p.Step(verdict.OutlierState{}, verdict.Event{Kind: verdict.EventUp, Slots: slots}, epoch)
		until := epoch.Add(min(5*time.Second, 100_000*every))
		for now := epoch; !now.After(until); now = now.Add(every) {
			s = p.Step(s, verdict.Event{Kind: verdict.EventTick, Slots: slots}, now)
		}
		once := p.Step(p.Step(verdict.OutlierState{}, verdict.Event{Kind: verdict.EventUp, Slots: slots}, epoch), verdict.Event{Kind: verdict.EventTick, Slots: slots}, until)
		if s.Open(slots) != once.Open(slots) {
			t.Errorf("every %v: %d open, by one step %d", every, s.Open(slots), once.Open(slots))
		}
	}
}
