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
		w.first, err = countServed(ctx, r.env.Admin, r.plan.served)
	case r.course.stage == finished:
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

// rate returns the requests per second of a region's pods. isWhole is false if a pod or agent has come or gone meanwhile.
func (w *window) rate(region string) (perSecond float64, isWhole bool) {
	isWhole = true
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
	return perSecond, isWhole
}
