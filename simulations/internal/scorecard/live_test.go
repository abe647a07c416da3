package scorecard

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"
)

var (
	rhumbBinary    = flag.String("rhumb", "", "the binary with which TestLiveRunsAgree runs")
	previousBinary = flag.String("previous", "", "the binary of the previous release")
)

// maxDisagreement bounds the factor between a live and a simulated ratio to least connections.
const maxDisagreement = 1.2

// liveChats keeps a single chat behind a long call from deciding its class. The mean of ten varies by a factor of two.
const liveChats = 40

// pickLive returns the first workloads that need one gateway and little time, and whose calls are so few and long that the
// machine's speed does not matter. Each is shortened, and at most three have the same engine.
func pickLive() (picked []Workload) {
	perEngine := map[Engine]int{}
	for seed := *firstSeed; len(picked) < *seeds; seed++ {
		w := Generate(seed)
		w.Lasts = time.Minute
		keepsItsPods := w.Event == NoEvent || w.Event == PodSlow
		if w.Gateways > 1 || !keepsItsPods || w.totalSlots() > 64 || w.Load < 0.5 || perEngine[w.Engine] == 3 {
			continue
		}
		r := simulate(w, LeastConnections)
		if job := r.classes()[allOfJob]; job.calls >= 100 && job.calls <= 1000 && job.mean() > time.Second && r.clock.Now() < 3*time.Minute {
			w.Chats = liveChats
			picked = append(picked, w)
			perEngine[w.Engine]++
		}
	}
	return picked
}

// TestLiveRunsAgree puts real proxies between the scorecard's clients and pods, in real time.
func TestLiveRunsAgree(t *testing.T) {
	if *rhumbBinary == "" {
		t.Skip("make suite NAME=scorecard-live runs this")
	}
	workloads := pickLive()
	runs := make([][3]*live, len(workloads))
	for i, w := range workloads {
		runs[i] = [...]*live{newLive(t, w).behindNGINX(t), newLive(t, w).behind(t, *rhumbBinary), newLive(t, w).behind(t, *previousBinary)}
	}
	var playing sync.WaitGroup
	for i := range runs {
		for _, l := range runs[i] {
			playing.Go(l.play)
		}
	}
	playing.Wait()
	for i, w := range workloads {
		nginx, ours, previous := runs[i][0].classes(), runs[i][1].classes(), runs[i][2].classes()
		got, want := meanRatio(ours, nginx), meanRatio(simulate(w, Untuned).classes(), simulate(w, LeastConnections).classes())
		line := fmt.Sprintf("%v\n%.2f of NGINX's duration, against %.2f simulated and %.2f for the previous release; failures %d, NGINX %d",
			w, got, want, meanRatio(previous, nginx), ours[allOfJob].failures, nginx[allOfJob].failures)
		if max(got/want, want/got) > maxDisagreement || ours[allOfJob].failures > nginx[allOfJob].failures {
			runs[i][1].showsLog = true
			t.Error("disagrees:", line)
			for _, class := range slices.Sorted(maps.Keys(ours)) {
				t.Logf("%s: %v, NGINX %v", class, ours[class].mean(), nginx[class].mean())
			}
		} else {
			t.Log(line)
		}
	}
}

// live is a run whose clock follows real time.
type live struct {
	mu sync.Mutex // guards run and began
	*run
	began time.Time

	showsLog bool // of the proxy, when the test ends

	podAddrs     []string
	metricsAddrs []string
	front        string
	keys         map[bool]string // by call.chat
}

// do brings the run up to date, and calls f in it.
func (l *live) do(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.began.IsZero() {
		l.clock.Run(time.Since(l.began))
	}
	f()
}

func (l *live) play() {
	tick := time.NewTicker(10 * ms)
	defer tick.Stop()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.began = time.Now()
	l.run.play(func(d time.Duration) {
		l.mu.Unlock()
		defer l.mu.Lock()
		for end := time.Now().Add(d); (<-tick.C).Before(end); {
			l.do(func() {})
		}
	})
}
