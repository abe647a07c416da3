package podspeed

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

var (
	noon    = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	slowing = Speed{First: 40 * time.Millisecond, Prompt: 200 * time.Microsecond, FirstCrowd: 0.1, Token: 20 * time.Millisecond, Crowd: 5 * time.Millisecond}
)

// serve returns the records of a pod that queues requests beyond its slots, at a share of its throughput.
func serve(s Speed, slots int, share, answer float64, streamed bool) (ended []usage.Request) {
	const tick = time.Millisecond
	type job struct {
		sent, first          time.Duration
		prompt, answer, made float64
	}
	rng := rand.New(rand.NewPCG(1, 2))
	rate := share * Throughput(s, 200, answer, float64(slots))
	var jobs []*job
	for now := tick; len(ended) < 500; now += tick {
		running := jobs[:min(slots, len(jobs))]
		for _, j := range running {
			seconds := Seconds(s, j.prompt, 1, float64(len(running)))
			if j.made >= 1 {
				seconds = Seconds(s, j.prompt, 2, float64(len(running))) - seconds
			} else {
				j.first = now - j.sent
			}
			j.made += tick.Seconds() / seconds
			if j.made < j.answer {
				continue
			}
			first := usage.Duration(j.first)
			took := usage.Duration(now - j.sent)
			if !streamed {
				first = took
			}
			ended = append(ended, usage.Request{
				Record:   usage.Record{Time: noon.Add(now), Took: took, Pod: "p", Outcome: usage.Served, Tokens: usage.Tokens{Input: int64(j.prompt), Output: int64(j.answer)}},
				Streamed: streamed, Steps: []usage.Step{{Kind: "first-output", Pod: "p", Took: first}, {Kind: "output", Pod: "p", Start: first, Took: took - first}},
			})
		}
		jobs = slices.DeleteFunc(jobs, func(j *job) bool { return j.made >= j.answer })
		if rng.Float64() < rate*tick.Seconds() {
			jobs = append(jobs, &job{sent: now, prompt: float64(100 + rng.IntN(201)), answer: math.Round(answer * (0.5 + rng.Float64()))})
		}
	}
	return ended
}

func TestFitPredictsAFullPod(t *testing.T) {
	for name, c := range map[string]struct {
		speed         Speed
		slots         int
		share, answer float64
		streamed      bool
	}{
		"half full":          {slowing, 16, 0.7, 50, true},
		"not streamed":       {slowing, 16, 0.7, 50, false},
		"queues in the pod":  {slowing, 4, 0.95, 50, true},
		"does not slow down": {Speed{First: 50 * time.Millisecond, Token: 30 * time.Millisecond}, 16, 0.5, 50, true},
		"no text":            {Speed{First: 50 * time.Millisecond}, 1, 0.8, 1, false},
	} {
		var h History
		h.Add(noon, Runs(serve(c.speed, c.slots, c.share, c.answer, c.streamed), c.slots, 0))
		slots := float64(c.slots)
		fit, _ := h.Fit(slots)
		ratio := Throughput(fit.Slow, 200, c.answer, slots) / Throughput(c.speed, 200, c.answer, slots)
		if !(ratio > 0.92 && ratio < 1.04) || fit.Reach < slots {
			t.Errorf("%s: %.2f of the true throughput, from %+v", name, ratio, fit)
		}
	}
}

func runsAmong(n float64, count int) []Run {
	return slices.Repeat([]Run{{Answer: 11, First: 0.1, Rest: 1, Among: n, FirstAmong: n}}, count)
}

func TestOneLevelOfLoadProvesOnlyItsThroughput(t *testing.T) {
	var h History
	h.Add(noon, runsAmong(4, MinSample-1))
	if fit, ok := h.Fit(64); ok {
		t.Errorf("too few requests gave %+v", fit)
	}
	h.Add(noon, runsAmong(4, 1))
	fit, _ := h.Fit(64)
	least := Throughput(fit.Slow, 0, 11, 8)
	most := Throughput(fit.Fast, 0, 11, 8)
	if math.Abs(least-4/1.1) > 0.01 || math.Abs(most-8/1.1) > 0.01 || fit.Reach != 8 {
		t.Errorf("%.2f to %.2f requests a second, up to %g at once", least, most, fit.Reach)
	}
}

func TestAQuietPeriodKeepsThePeakForAMonth(t *testing.T) {
	for age, reach := range map[time.Duration]float64{keptFor: 32, keptFor + time.Hour: 2} {
		var h History
		h.Add(noon, runsAmong(16, 50))
		h.Add(noon.Add(age), runsAmong(1, 5000))
		if fit, _ := h.Fit(64); fit.Reach != reach {
			t.Errorf("after %s the fit reaches %g, want %g", age, fit.Reach, reach)
		}
	}
}

// A large pod's latest records end within less than one request's duration.
func TestShortRecordsTakeTheReportedLoad(t *testing.T) {
	runs := Runs(serve(Speed{First: time.Millisecond, Token: 40 * time.Millisecond}, 1000, 0.9, 50, true), 1000, 900)
	if len(runs) < 500 || runs[0].Among != 900 {
		t.Errorf("%d runs, beginning with %+v", len(runs), runs[:min(1, len(runs))])
	}
}
