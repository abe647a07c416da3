package rehearsal

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillverdict"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

const (
	drillText = `
for: 130s
warm: 5s
world: {regions: [{name: eu, at: IE}, {name: us, at: US}]}
timeline: [{at: 10s, do: lose-region, region: us}]
want: [{from: 45s, model: llama, ttft_p99: <2s, errors: 0}]
recorded: {peaks: [{model: llama, rate: 10}]}
`
	troubleAt = time.Minute
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var errDown = errors.New("connection refused")

// fakeFleet ends ten requests a second, of five keys. Its troubles begin at troubleAt.
type fakeFleet struct {
	peaks                   []peaks.Model
	change                  func(n int, r *usage.Request) // n counts from the first trouble
	wait                    time.Duration
	isCutOff, hidesRequests bool
	keepsClients, isIdle    bool
	forecast                Forecast
	startsStale             bool
	lacksForecast           bool
	always                  func(n int, r *usage.Request) // like change, from the start
	edit                    func(*simulations.Drill)

	mu      sync.Mutex
	began   time.Time
	expiry  map[gameday.Order]time.Time // without shares
	stages  []string
	records []usage.Request
}

func (f *fakeFleet) inTrouble() bool { return time.Since(f.began) >= troubleAt }

// call runs an operation unless the fleet is cut off.
func (f *fakeFleet) call(operation func()) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isCutOff && f.inTrouble() {
		return errDown
	}
	operation()
	return nil
}

func (*fakeFleet) CheckOwner(context.Context, gameday.Order) error { return nil }

func (f *fakeFleet) Peaks(context.Context) ([]peaks.Model, error) { return f.peaks, nil }

func (*fakeFleet) Adapters(context.Context) (map[string]string, error) {
	return map[string]string{"legal": "llama"}, nil
}

func (f *fakeFleet) Forecast(context.Context, []gameday.Order) (Forecast, error) {
	out := f.forecast
	if out.GameDay == nil && !f.lacksForecast {
		out.GameDay = new(adminapi.GameDay)
	}
	return out, nil
}

func (f *fakeFleet) Order(_ context.Context, o gameday.Order, ends time.Duration) error {
	return f.call(func() {
		f.stages = slices.Compact(append(f.stages, o.String()))
		f.expiry[gameday.Order{Do: o.Do, Region: o.Region}] = time.Now().Add(ends)
	})
}

func (f *fakeFleet) Lift(_ context.Context, o gameday.Order) error {
	return f.call(func() { f.expiry[gameday.Order{Do: o.Do, Region: o.Region}] = time.Now() })
}

func (f *fakeFleet) drainEnd() time.Time {
	return f.expiry[gameday.Order{Do: simulations.Drain, Region: "us"}]
}

func (f *fakeFleet) Look(context.Context) (s gameday.Sight, err error) {
	err = f.call(func() {
		s.Sent = map[core.RegionID]float64{"us": 0.5}
		if time.Now().Before(f.drainEnd()) && !f.forecast.keepsZone() {
			s.Sent["us"] = 0
		}
		for o, expiry := range f.expiry {
			if time.Now().Before(expiry) {
				s.Holds = append(s.Holds, o)
			}
		}
	})
	return s, err
}

func (f *fakeFleet) Regions(context.Context) ([]adminapi.Region, error) {
	models := []adminapi.Model{{Name: "llama", Pods: 2, Slots: 16}}
	err := f.call(func() {
		if f.inTrouble() {
			models[0].Queued = harmCount
			models[0].Wait = float64(f.wait.Milliseconds())
		}
	})
	return []adminapi.Region{{ID: "eu", Models: models, Stale: f.startsStale && time.Since(f.began) < time.Second}, {ID: "us", Models: models}}, err
}

func (f *fakeFleet) Requests(_ context.Context, region string, limit int) (latest []usage.Request, err error) {
	const gap = time.Second / 10
	if f.hidesRequests && f.inTrouble() {
		return nil, errDown
	}
	err = f.call(func() {
		for n := len(f.records); n < int(time.Since(f.began)/gap) && !f.isIdle; n++ {
			r := usage.Request{Streamed: true, Record: usage.Record{ID: strconv.Itoa(n), Key: strconv.Itoa(n % 5), Model: "llama", Region: "eu", Outcome: usage.Served}}
			delay(&r, time.Duration(1+n%100)*10*time.Millisecond)
			if isOpen := f.keepsClients || time.Now().After(f.drainEnd()); isOpen && n%2 == 0 {
				r.Region = "us"
			}
			if f.always != nil {
				f.always(n, &r)
			}
			if since := n - int(troubleAt/gap); since >= 0 && f.change != nil {
				f.change(since, &r)
			}
			f.records = append(f.records, r)
		}
		for i := len(f.records) - 1; i >= 0 && len(latest) < limit; i-- {
			if f.records[i].Region == region {
				latest = append(latest, f.records[i])
			}
		}
	})
	return latest, err
}

func delay(r *usage.Request, d time.Duration) {
	r.TTFT = usage.Duration(d)
	r.Took = r.TTFT
}

func slowEvery(nth int) func(int, *usage.Request) {
	return func(n int, r *usage.Request) {
		if n%nth == 0 {
			delay(r, 5*time.Second)
		}
	}
}

func slowBatch(n int, r *usage.Request) {
	if r.LowPriority = n%14 == 0; r.LowPriority {
		delay(r, 5*time.Second)
	}
}

func failKeys(keys, status int, reason string) func(int, *usage.Request) {
	return func(n int, r *usage.Request) {
		if n%5 < keys {
			r.Outcome = usage.Failed
			r.Status = status
			r.Reason = reason
		}
	}
}

func (f *fakeFleet) run(t *testing.T) (*simulations.Result, *drillverdict.Answer, error) {
	d, err := simulations.Parse("day", []byte(drillText))
	if err != nil {
		t.Fatal(err)
	}
	if f.edit != nil {
		f.edit(d)
	}
	f.began = time.Now()
	f.expiry = map[gameday.Order]time.Time{}
	return Run(t.Context(), f, "operator", gameday.Options{Drill: WithDrains(d), Every: time.Second, Say: func(string) {}})
}

func TestDrainsGraduallyAndMeasuresClients(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		f := new(fakeFleet)
		result, found, err := f.run(t)
		if want := []string{"weight us 75%", "weight us 50%", "weight us 25%", "drain us"}; err != nil || !slices.Equal(f.stages, want) {
			t.Errorf("%v, with the overrides %q", err, f.stages)
		}
		if math.Abs(result.Totals.P99.Seconds()-0.99) > 0.03 || math.Abs(found.Models[0].Rate-10) > 0.2 || found.Verdict != drillverdict.Survives {
			t.Errorf("p99 %s: %s", result.Totals.P99, found)
		}
	})
}

func TestAWrittenDrillIsJudgedByTheDirectorsPeak(t *testing.T) {
	for rate, want := range map[float64]drillverdict.Verdict{10: drillverdict.Survives, 20: drillverdict.Unproven} {
		virtualtime.Test(t, func(t *testing.T) {
			f := new(fakeFleet)
			f.edit = func(d *simulations.Drill) {
				*d = *WithDrains(d)
				f.peaks = []peaks.Model{{Name: d.Recorded.Peaks[0].Model, Peak: peaks.Peak{Rate: rate}}}
				d.Recorded = nil
			}
			if _, found, err := f.run(t); err != nil || found.Verdict != want {
				t.Errorf("with a peak of %g: %v, %s", rate, err, found)
			}
		})
	}
}

func TestStopsOnlyForHarmOrBlindness(t *testing.T) {
	for name, c := range map[string]struct {
		fleet   *fakeFleet
		stop    error
		verdict drillverdict.Verdict
		passes  bool
	}{
		"one slow request":          {&fakeFleet{change: slowEvery(10_000)}, nil, drillverdict.Survives, true},
		"4% slow":                   {&fakeFleet{change: slowEvery(25)}, nil, drillverdict.Fails, false},
		"7% slow":                   {&fakeFleet{change: slowEvery(14)}, errHarm, drillverdict.Fails, false},
		"7% slow in a late region":  {&fakeFleet{change: slowEvery(14), startsStale: true}, errHarm, drillverdict.Fails, false},
		"7% slow batch work":        {&fakeFleet{change: slowBatch}, nil, drillverdict.Survives, true},
		"a short queue":             {&fakeFleet{wait: 2 * time.Second}, nil, drillverdict.Survives, true},
		"a long queue":              {&fakeFleet{wait: 3 * time.Second}, errHarm, drillverdict.Fails, false},
		"a key over its limit":      {&fakeFleet{change: failKeys(1, 429, "rate")}, nil, drillverdict.Unproven, true}, // the rest is below the peak
		"a key with bad input":      {&fakeFleet{change: failKeys(1, 500, "pod-error")}, nil, drillverdict.Unproven, true},
		"a key tries another API":   {&fakeFleet{change: failKeys(1, 501, "no-port")}, nil, drillverdict.Unproven, true},
		"two keys lose their API":   {&fakeFleet{change: failKeys(2, 501, "no-port")}, errHarm, drillverdict.Fails, false},
		"two keys with pod errors":  {&fakeFleet{change: failKeys(2, 500, "pod-error")}, errHarm, drillverdict.Fails, false},
		"a key that finds no room":  {&fakeFleet{change: failKeys(1, 429, "queue-full")}, errHarm, drillverdict.Fails, false},
		"an agent is unreadable":    {&fakeFleet{hidesRequests: true}, errBlind, drillverdict.Unproven, false},
		"the director is cut off":   {&fakeFleet{isCutOff: true}, errBlind, drillverdict.Unproven, false},
		"a bound key is sent away":  {&fakeFleet{change: failKeys(1, 421, "residency")}, errHarm, drillverdict.Fails, false},
		"a key was always astray":   {&fakeFleet{always: failKeys(1, 421, "residency")}, nil, drillverdict.Unproven, true},
		"clients stay in the drain": {&fakeFleet{keepsClients: true}, nil, drillverdict.Unproven, false},
		"no clients":                {&fakeFleet{isIdle: true}, nil, drillverdict.Unproven, false},
	} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				result, found, err := c.fleet.run(t)
				if !errors.Is(err, c.stop) || found.Verdict != c.verdict || result.Held() != c.passes {
					t.Errorf("error %v, checks %+v: %s", err, result.Checks, found)
				}
				if end := c.fleet.drainEnd().Sub(c.fleet.began); end <= troubleAt+20*time.Second != (c.stop != nil) {
					t.Errorf("the drain ended after %s", end)
				}
			})
		})
	}
}
