package place_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// silentResort has room, but is passed over while the request may wait.
type silentResort struct{}

func (silentResort) Ready(time.Time) bool { return false }
func (silentResort) Claim(time.Time) bool { return true }

func TestRequestWaitsWhilePodsWork(t *testing.T) {
	const s, never = time.Second, time.Hour
	for name, c := range map[string]struct {
		req         core.Query
		queueWait   time.Duration
		hangs, dies time.Duration
		want        time.Duration
	}{
		"working":           {hangs: never, dies: never, want: 600 * s},
		"its own deadline":  {req: core.Query{Request: core.Request{MaxWait: 40 * s}}, hangs: never, dies: never, want: 40 * s},
		"queue_wait":        {queueWait: 30 * s, hangs: never, dies: never, want: 30 * s},
		"no pod":            {want: 30 * s},
		"the pod dies":      {hangs: never, dies: 100 * s, want: 130 * s},
		"the pod hangs":     {hangs: 100 * s, dies: never, want: 190 * s},
		"no pod that fits":  {req: core.Query{Fingerprint: core.Fingerprint{Version: 7}}, hangs: never, dies: never, want: 30 * s},
		"a silent provider": {req: core.Query{LastResort: silentResort{}}, hangs: never, dies: never, want: 30 * s},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			<-time.After(time.Until(epoch))
			began, pods, o := time.Now(), podsOf(1, "a"), admit.DefaultOptions()
			o.MaxWait, c.req.Model = c.queueWait, llama
			running, _ := pods.Claim(began, core.Query{Request: core.Request{Model: llama}})
			search := &place.Search{Places: &place.Places{Pool: pods}, Query: &c.req, ResumeWait: never, BusyWait: o.BusyWaitLimit(c.req.Request)}
			search.Begin(began)
			err := admit.New(o).Enter(t.Context(), search.Queued(began, o.WaitLimit(c.req.Request)), began, func(now time.Time, line admit.QueueState) admit.TryResult {
				if now.Sub(began) < c.hangs {
					running.Progress().Mark()
				}
				if now.Sub(began) >= c.dies {
					pods.SetChecks(now, "a", llama, verdict.Checks{Finding: verdict.NotReady})
				}
				return search.Try(now, line)
			})
			if took := time.Since(began); (took-c.want).Abs() > s || (err == nil) != (c.req.LastResort != nil) {
				t.Errorf("%s: ended after %v with %v, want %v", name, took, err, c.want)
			}
		})
	}
}

func TestLongExpectedWaitRefusesOnlyWithoutProgress(t *testing.T) {
	busy, gone := podsOf(1, "a"), podsOf(1, "a")
	busy.Claim(epoch, core.Query{Request: core.Request{Model: llama}})
	gone.SetChecks(epoch, "a", llama, verdict.Checks{Finding: verdict.NotReady})
	for pods, refuses := range map[*pool.Pool]bool{busy: false, gone: true} {
		lines := admit.NewQueues(admit.DefaultOptions())
		var err error
		for _, now := range []time.Time{epoch, at(40_000)} {
			s := &place.Search{Places: &place.Places{Pool: pods}, Query: &core.Query{Request: core.Request{Model: llama}}, BusyWait: time.Hour}
			_, err = lines.Offer(now, s.Queued(now, 30*time.Second), now, s.Try, nil)
		}
		if (err != nil) != refuses {
			t.Errorf("got %v; want a refusal: %v", err, refuses)
		}
	}
}
