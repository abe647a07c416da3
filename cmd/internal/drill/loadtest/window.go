package loadtest

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
)

// window is the period in which throughput is measured. It counts what the pods complete, so users' requests count too.
type window struct {
	first, last podCounts
	// ownFirst and ownLast are the test's own counts at those times.
	ownFirst, ownLast tally
	// These are sums over the readings, by region.
	readings            int
	firstToken, running map[string]float64
}

type podID struct{ region, pod string }

// podCounts is how many requests each pod had served at a time.
type podCounts struct {
	at     time.Time
	served map[podID]uint64
}

// extend adds the latest reading.
func (w *window) extend(ctx context.Context, r *run) (err error) {
	switch {
	case w.readings == 0:
		w.firstToken = map[string]float64{}
		w.running = map[string]float64{}
		w.ownFirst = r.clients.counts()
		w.first, err = countServed(ctx, r.env.Admin, r.plan.served)
	case r.course.stage == finished:
		w.ownLast = r.clients.counts()
		w.last, err = countServed(ctx, r.env.Admin, r.plan.served)
	}
	w.readings++
	for region, m := range r.latest {
		w.firstToken[region] += m.TTFT
		w.running[region] += float64(m.InFlight)
	}
	return err
}

func countServed(ctx context.Context, admin Admin, model string) (podCounts, error) {
	var list adminapi.Verdicts
	if err := admin.Get(ctx, "/api/v1/verdicts", &list); err != nil {
		return podCounts{}, err
	}
	counts := podCounts{at: time.Now(), served: map[podID]uint64{}}
	for _, pod := range list.Pods {
		if pod.Model == model {
			counts.served[podID{pod.Region, pod.ID}] = pod.Served
		}
	}
	if len(counts.served) == 0 {
		return podCounts{}, fmt.Errorf("no agent lists the model's pods: %s", strings.Join(list.Warnings, "; "))
	}
	return counts, nil
}

func (w *window) isComplete() bool { return w.last.served != nil }

// outputShare returns the share of the requested output that the test got, or 1 if it got nearly all. Some engines ignore the request
// to go on after the model would stop.
func (w *window) outputShare() float64 {
	const nearlyAll = 0.95
	asked := float64(w.ownLast.askedTokens - w.ownFirst.askedTokens)
	got := float64(w.ownLast.gotTokens - w.ownFirst.gotTokens)
	if !w.isComplete() || got >= nearlyAll*asked {
		return 1
	}
	return got / asked
}

// rate returns the requests per second of a region's pods, where a response that ended early counts only in part. isWhole is false
// if responses did, or if a pod or agent has come or gone meanwhile.
func (w *window) rate(region string) (perSecond float64, isWhole bool) {
	share := w.outputShare()
	isWhole = share == 1
	for id := range w.first.served {
		_, isListed := w.last.served[id]
		isWhole = isWhole && (isListed || id.region != region)
	}
	for id, last := range w.last.served {
		switch first, wasListed := w.first.served[id]; {
		case id.region != region:
		case wasListed && last >= first:
			perSecond += float64(last-first) / w.last.at.Sub(w.first.at).Seconds()
		default:
			isWhole = false
		}
	}
	return share * perSecond, isWhole
}
