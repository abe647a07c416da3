package peaks

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

// rig is a region whose pod serves one request at a time, in 50 ms.
type rig struct {
	*Book
	now    time.Time
	status core.ModelStatus
	answer int64
	reads  int
	flood  int // how many of each second's requests are from the key "flood"
}

func newRig() *rig {
	return &rig{Book: new(Book), now: noon, answer: 1, status: core.ModelStatus{Name: "m", Slots: core.Slots(1), Pods: core.PodCounts{Ready: 1}}}
}

func (r *rig) sample(models ...core.ModelStatus) []core.ModelName {
	r.now = r.now.Add(Step)
	return r.Sample(r.now, core.NewSnapshot([]core.Report{{Heard: r.now, Status: &core.Status{Agent: "a", Region: "eu", Models: models}}}))
}

// run lets so many requests a second complete, and join the queue.
func (r *rig) run(d time.Duration, completed, queued int) {
	const took = usage.Duration(50 * time.Millisecond)
	for range d / Step {
		r.status.Completions += uint64(5 * completed)
		r.status.Queued += uint32(5 * queued)
		for _, name := range r.sample(r.status) {
			var latest []usage.Request
			count := max(20, 4*completed)
			for i := range count {
				key := "users"
				if completed > 0 && i%completed < r.flood {
					key = "flood"
				}
				latest = append(latest, usage.Request{Steps: []usage.Step{{Kind: "first-output", Pod: "p", Took: took}}, Record: usage.Record{
					Time: r.now.Add(-time.Duration(i+1) * time.Second / time.Duration(max(1, completed))), Key: key, Model: "m", Region: "eu", Pod: "p", Outcome: usage.Served, Took: took, Tokens: usage.Tokens{Output: r.answer},
				}})
			}
			r.Learn(r.now, name, latest)
			r.reads++
		}
		r.NotePeaks(r.now, func(core.ModelName) []Place { return nil })
	}
}

func (r *rig) wantPeak(t *testing.T, since time.Time, rate float64) {
	t.Helper()
	if got := r.Report(since, Exclusion{}).Models; len(got) != 1 || math.Abs(got[0].Peak.Rate-rate) > 0.01 {
		t.Fatalf("got %+v, want a peak of %g", got, rate)
	}
}

func TestPeakSurvivesAQuietWeekAndARestart(t *testing.T) {
	r := newRig()
	r.run(2*time.Minute, 12, 0)
	data, err := r.Encode()
	if err != nil {
		t.Fatal(err)
	}
	r.Book = new(Book)
	for _, damaged := range []string{string(data[:len(data)/2]), `{"format": 2}`, `{"format": 1, "seconds": {}, "models": {"m": null}}`} {
		if r.Restore([]byte(damaged)) == nil {
			t.Errorf("restored %s", damaged)
		}
	}
	if err := r.Restore(data); err != nil {
		t.Fatal(err)
	}
	r.now = r.now.Add(6 * day)
	r.run(time.Minute, 0, 0)
	if got := r.Report(noon, Exclusion{}); math.Round(got.Models[0].Pools[0].Throughput) != 20 || got.Models[0].Pools[0].Unproven || math.Round(got.Hours*60) != 3 {
		t.Errorf("got %+v, want a proven 20 requests a second from three minutes", got)
	}
	r.run(2*time.Minute, 2, 0)
	r.wantPeak(t, noon, 12)
	r.wantPeak(t, noon.Add(day), 2)
}

func TestDemandIsWhatArrives(t *testing.T) {
	r := newRig()
	r.run(2*time.Minute, 5, 7)
	r.run(time.Minute, 19, -14) // the queue drains
	r.wantPeak(t, noon, 12)
	r.status.InFlight = 1
	r.status.LowInFlight = 1
	r.run(2*time.Minute, 19, 0) // batch work
	r.wantPeak(t, noon, 12)
}

func TestPeaksAreRankedByTokens(t *testing.T) {
	r := newRig()
	r.run(2*time.Minute, 12, 0)
	r.run(2*time.Minute, 0, 0)
	r.answer = 100
	r.run(2*time.Minute, 3, 0)
	r.wantPeak(t, noon, 3)
}

func TestCurrentRateFollowsAJumpButNotChance(t *testing.T) {
	for last, want := range map[int]float64{12: 10, 18: 18, 0: 0} {
		r := newRig()
		r.run(2*time.Minute, 10, 0)
		r.run(Step, last, 0)
		if got := r.Loads()["m"].Rate; math.Round(got) != want {
			t.Errorf("after a step at %d: %g, want %g", last, got, want)
		}
	}
}

func TestSpaceAndReadsAreBounded(t *testing.T) {
	r := newRig()
	r.run(time.Hour, 0, 0)
	r.run(time.Hour, 5, 0)
	if want := firstReads + 11; r.reads != want {
		t.Errorf("%d reads in an idle and a steady hour, want %d", r.reads, want)
	}
	for range 120 {
		r.now = r.now.Add(day)
		r.run(window+Step, 5, 0)
	}
	if data, _ := r.Encode(); len(r.kept.Models["m"].Minutes) != 101 || len(data) > 50_000 {
		t.Errorf("%d days in %d bytes", len(r.kept.Models["m"].Minutes), len(data))
	}
}

func TestAFullBookReplacesOnlyIdleModels(t *testing.T) {
	for idle, kept := range map[time.Duration]int{6 * day: 1, 8 * day: 0} {
		r := newRig()
		r.run(2*time.Minute, 5, 0)
		r.now = r.now.Add(idle)
		for completions := range uint64(2) {
			var many []core.ModelStatus
			for i := range maxModels {
				many = append(many, core.ModelStatus{Name: core.ModelName(fmt.Sprint(i)), Completions: completions})
			}
			r.sample(many...)
		}
		if got := r.Report(noon, Exclusion{}); len(r.kept.Models) != maxModels || len(got.Warnings) != 1 || len(got.Models) != kept {
			t.Errorf("after %s: %d models, and the report %+v", idle, len(r.kept.Models), got)
		}
	}
}

func TestProvenSlots(t *testing.T) {
	for want, m := range map[string]core.ModelStatus{
		"32 true":  {Slots: 32, SlotsSource: core.SlotsConfigured},
		"20 true":  {Slots: 32, SlotsSource: core.SlotsLearned, Proven: 20},
		"12 false": {Slots: 32, SlotsSource: core.SlotsLearned, Proven: 12, Unproven: true},
		"16 false": {Slots: 32, SlotsSource: core.SlotsLearned}, // release 0.5.0
	} {
		if slots, isLimit := ProvenSlots(&m); fmt.Sprint(int(slots), isLimit) != want {
			t.Errorf("got %d %t, want %s", slots, isLimit, want)
		}
	}
}

func FuzzRestore(f *testing.F) {
	r := newRig()
	r.run(2*time.Minute, 12, 0)
	data, err := r.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		r := newRig()
		if r.Restore(data) != nil {
			return
		}
		r.run(window+Step, 12, 0)
		r.Loads()
		r.Report(noon, Exclusion{})
		if _, err := r.Encode(); err != nil {
			t.Errorf("the restored book cannot be saved: %v", err)
		}
	})
}

func TestCurrentRateIsRightAfterAPause(t *testing.T) {
	for pause := 2 * Step; pause < window; pause += Step {
		r := newRig()
		r.run(2*time.Minute, 19, 0)
		r.run(pause, 0, 0)
		r.run(3*Step, 19, 0)
		if got := r.Loads()["m"].Rate; math.Round(got) != 19 {
			t.Errorf("after a pause of %s: %.1f, want 19", pause, got)
		}
	}
}
