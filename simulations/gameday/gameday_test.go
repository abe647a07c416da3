package gameday

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/simulations"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fleet is a fake that records overrides. If strict is set, an active override makes
// requests fail.
type fleet struct {
	t       *testing.T
	began   time.Time
	log     []string
	holds   []Order
	down    atomic.Bool
	strict  bool
	ignores bool          // overrides have no effect
	others  time.Duration // when another operator removes all overrides; 0 for never
}

func (f *fleet) note(what string, o Order) {
	f.log = append(f.log, time.Since(f.began).Round(time.Second).String()+" "+what+o.String())
}

func (f *fleet) Order(_ context.Context, o Order, ends time.Duration) error {
	if ends < time.Minute {
		f.t.Errorf("override expires after %s", ends)
	}
	f.note("", o)
	f.holds = append(f.holds, o)
	f.down.Store(true)
	return nil
}

func (f *fleet) Lift(ctx context.Context, o Order) error {
	f.note("end ", o)
	f.holds = slices.DeleteFunc(f.holds, func(x Order) bool { return x == o })
	f.down.Store(false)
	return ctx.Err()
}

func (f *fleet) Look(context.Context) (Sight, error) {
	if f.others > 0 && time.Since(f.began) > f.others {
		f.holds = nil
	}
	s := Sight{Loads: map[core.RegionID]Load{"eu": {4, 8}}, Sent: map[core.RegionID]float64{"eu": 0.6, "us": 0.4}, Holds: slices.Clone(f.holds)}
	for _, o := range f.holds {
		if !f.ignores {
			s.Sent[o.Region] *= float64(o.Share) / 1000 // 0 for a drain
		}
	}
	return s, nil
}

func (f *fleet) probe(ctx context.Context) Answer {
	select {
	case <-time.After(50 * time.Millisecond):
	case <-ctx.Done():
		return Answer{Err: ctx.Err()}
	}
	if f.strict && f.down.Load() {
		return Answer{Err: errors.New("region unavailable")}
	}
	return Answer{First: 40 * time.Millisecond, Region: "eu"}
}

const text = `
for: 90s
warm: 5s
world: {regions: [{name: eu, at: aws/eu-west-1}, {name: us, at: aws/us-east-1}]}
timeline: [{at: 10s, do: weight, region: eu, share: 50%}, {at: 20s, do: drain, region: us, for: 30s}]
want: [{errors: 0, overshoot: <=100%, ttft_p99: <1s}]
`

func TestRun(t *testing.T) {
	for _, c := range []struct {
		name    string
		fleet   *fleet
		stop    time.Duration // when to cancel the run
		log     []string
		err     error
		atLeast int // requests
	}{
		{"no failures", &fleet{}, 0, []string{"10s weight eu 50%", "20s drain us", "50s end drain us", "1m30s end weight eu 50%"}, nil, 400},
		{"requests fail", &fleet{strict: true}, 0, []string{"10s weight eu 50%", "11s end weight eu 50%"}, ErrAborted, 45},
		{"interrupted", &fleet{}, 15 * time.Second, []string{"10s weight eu 50%", "15s end weight eu 50%"}, context.Canceled, 65},
		{"removed by another operator", &fleet{others: 12 * time.Second}, 0, []string{"10s weight eu 50%", "13s end weight eu 50%"}, ErrStopped, 55},
		{"override has no effect", &fleet{ignores: true}, 0, []string{"10s weight eu 50%", "20s drain us", "26s end drain us", "26s end weight eu 50%"}, errNoEffect, 120},
	} {
		t.Run(c.name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				d, err := simulations.Parse("x", []byte(text))
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				if c.stop > 0 {
					time.AfterFunc(c.stop, cancel)
				}
				f := c.fleet
				f.t, f.began = t, time.Now()
				result, err := Run(ctx, Options{Drill: d, Fleet: f, Ask: f.probe, Every: 200 * time.Millisecond, Abort: 0.2, Say: func(string) {}})
				if !errors.Is(err, c.err) || err == nil != (c.err == nil) {
					t.Errorf("error %v, want %v", err, c.err)
				}
				slices.Sort(f.log) // the rollback order is unspecified
				slices.Sort(c.log)
				if !slices.Equal(f.log, c.log) {
					t.Errorf("overrides %q, want %q", f.log, c.log)
				}
				if result.Held() != (c.err == nil) || result.Requests < c.atLeast { // a drill that ends early must not pass
					t.Errorf("%d requests, held: %v", result.Requests, result.Checks)
				}
			})
		})
	}
}

// TestCan checks that harmful, ineffective and overlapping steps are rejected.
func TestCan(t *testing.T) {
	for old, c := range map[string]struct{ with, want string }{
		"do: drain":             {"do: lose-region", "timeline[1]: lose-region would harm real clients"},
		"errors: 0":             {"away: 0", "want[0].away: the nearest region is unknown"},
		"share: 50%":            {"share: 100%", "timeline[0]: weight must be below 100%"},
		"do: drain, region: us": {"do: weight, share: 10%, region: eu", "timeline[1]: weight of eu must not overlap timeline[0]"},
	} {
		d, err := simulations.Parse("x", []byte(strings.Replace(text, old, c.with, 1)))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Run(t.Context(), Options{Drill: d}); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v, want %q", err, c.want)
		}
	}
}
