package agent

import (
	"context"
	"flag"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

var claimRuns = flag.Int("claims", 1, "number of times the TestTimeTo tests inject each fault; above 1, they run in real time")

// timedRun runs f in virtual time, because on a busy machine the agent deliberately stretches its probe
// timeouts. Repeated runs are a measurement, so they use real time and sockets.
func timedRun(t *testing.T, name string, f func(m *members)) {
	t.Run(name, func(t *testing.T) {
		if *claimRuns > 1 {
			f(newMembers(t))
		} else {
			inVirtualTime(t, f)
		}
	})
}

// claims is how many requests a pod was ever given.
func claims(p pool.PodInfo) uint64 { return p.Served + p.Failed + uint64(p.InFlight) }

// load sends 100 requests per second until stop is called. It ignores failures,
// which are expected when a pod is lost.
func (s *site) load(run, tokens int, answered func(*http.Response)) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var clients sync.WaitGroup
	clients.Go(func() {
		for tick := time.NewTicker(10 * time.Millisecond); ; {
			select {
			case <-ctx.Done():
				tick.Stop()
				return
			case <-tick.C:
			}
			clients.Go(func() {
				res, _, err := s.do(http.MethodPost, s.url("/v2/models/llama/generate"), unaryPrompt("q", tokens))
				if err == nil && res.StatusCode == http.StatusOK {
					answered(res)
				}
			})
		}
	})
	rhumbtest.Eventually(s.t, testTimeout, func() bool {
		return !slices.ContainsFunc(s.pool.Pods(), func(p pool.PodInfo) bool { return p.Served == 0 })
	}, "all pods have served")
	// Spread repeated runs evenly over the 500 ms probe interval. The first does not wait.
	<-time.After(500 * time.Millisecond * time.Duration(run) / time.Duration(*claimRuns))
	return func() {
		cancel()
		clients.Wait()
	}
}

// lastClaim fails a pod under load and returns how long it kept getting
// requests.
func (s *site) lastClaim(run int, lose func(*tritontest.Pod)) time.Duration {
	k := run % len(s.pods)
	// Load the pods to a third of capacity. Each can absorb over two seconds of
	// traffic, so none fills up before the failure is detected.
	var answers atomic.Int64
	stop := s.load(run, 20, func(*http.Response) { answers.Add(1) })
	var lost sync.WaitGroup
	defer func() {
		lost.Wait()
		s.pods[k].Heal() // unblocks the clients stuck on it
		stop()
	}()
	look := time.NewTicker(time.Millisecond)
	defer look.Stop()
	seen, begun := claims(s.pool.Pods()[k]), time.Now()
	lost.Go(func() { lose(s.pods[k]) })
	last, had := begun, answers.Load()
	// Wait until the pod is out of rotation and the others are serving without
	// it.
	for out := false; !out || time.Since(last) < time.Second/2 || answers.Load()-had < 10; <-look.C {
		p := s.pool.Pods()[k]
		out = !p.State.Takes()
		if n := claims(p); n != seen {
			last, seen, had = time.Now(), n, answers.Load()
		}
		if time.Since(begun) > testTimeout {
			s.t.Fatalf("after %v the pod is %s, and was given a request %v ago", testTimeout, p.State, time.Since(last))
		}
	}
	return last.Sub(begun)
}

// logDurations prints how long something took.
func logDurations(t *testing.T, what string, took []time.Duration) {
	t.Helper()
	if slices.Sort(took); len(took) > 0 {
		t.Logf("%s after min %v, median %v, max %v (%d times)", what, took[0].Round(time.Millisecond),
			took[len(took)/2].Round(time.Millisecond), took[len(took)-1].Round(time.Millisecond), len(took))
	}
}

// TestTimeToTheLastClaim checks that failed pods stop getting requests, and
// logs how soon. Each run uses a new region, because repeated failures incur a
// hold-down.
func TestTimeToTheLastClaim(t *testing.T) {
	hang := func(p *tritontest.Pod) { p.Hang(true) }
	for name, c := range map[string]struct {
		balance string
		lose    func(*tritontest.Pod)
	}{
		"killed":     {"least-connections", (*tritontest.Pod).Crash},
		"black hole": {"least-connections", hang},
		// With round-robin, stuck requests do not divert new ones.
		"black hole in turn": {"round-robin", hang},
	} {
		var took []time.Duration
		for run := range *claimRuns {
			timedRun(t, name+" "+strconv.Itoa(run), func(m *members) {
				m.slots = 100
				o, pods := m.options("eu-west", "llama")
				o.Balance = c.balance
				took = append(took, m.start(o, pods).lastClaim(run, c.lose))
			})
		}
		logDurations(t, name+": the last claim", took)
	}
}

// TestTimeToTheFirstForward crashes all of a region's pods under load and logs
// the time to the first spillover response.
func TestTimeToTheFirstForward(t *testing.T) {
	var took []time.Duration
	for run := range *claimRuns {
		timedRun(t, strconv.Itoa(run), func(m *members) {
			eu, us := m.start(m.options("eu-west", "llama")), m.start(m.options("us-east", "llama"))
			m.sends(us, spillRowFrom("us-east", "llama", eu.target(100)))
			forwarded := make(chan time.Time, 1)
			stop := us.load(run, 1, func(res *http.Response) {
				if res.Header.Get(proxy.RegionHeader) == "eu-west" {
					select {
					case forwarded <- time.Now():
					default:
					}
				}
			})
			defer stop()
			begun := time.Now()
			for _, p := range us.pods {
				p.Crash()
			}
			select {
			case at := <-forwarded:
				took = append(took, at.Sub(begun))
			case <-time.After(testTimeout):
				m.t.Error("no request is answered by the other region")
			}
		})
	}
	logDurations(t, "all pods gone: the first answer of another region", took)
}
