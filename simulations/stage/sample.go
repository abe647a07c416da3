package stage

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
)

// sampleInterval is the interval between load samples, the same as in the simulator.
const sampleInterval = 200 * time.Millisecond

// sampleRegion records the load, slots and retries of region i until ctx is canceled.
func (s *drillRun) sampleRegion(ctx context.Context, i int) error {
	r := s.deployment.regions[i]
	tick := time.NewTicker(sampleInterval)
	defer tick.Stop()
	again := 0
	for {
		load, slots := s.deployment.stack.capacity(ctx, r)
		if ctx.Err() != nil {
			return nil
		}
		n := r.retryCount(ctx)
		at := time.Since(s.began)
		s.record(func(to *simulations.Recorder) {
			to.Load(at, i, load, slots)
			to.Again(at, max(0, n-again))
		})
		if n > 0 {
			again = n
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// activePod returns the named pod, or nil if it is unknown or terminating.
func (r *site) activePod(name string) *pod {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.pods {
		if p.name == name && !p.terminating {
			return p
		}
	}
	return nil
}

// retryMetric starts each sample line of the agent's retry counter.
var retryMetric = []byte("\nrhumb_proxy_replays_total")

// retryCount returns the agent's retry count since it started, or 0 if unavailable.
func (r *site) retryCount(ctx context.Context) int {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.deployment.network.admin(r.name).String()+"/metrics", http.NoBody)
	if err != nil {
		return 0
	}
	res, err := r.http.Do(req)
	if err != nil {
		return 0
	}
	defer func() { _ = res.Body.Close() }()
	page, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err != nil {
		return 0
	}
	sum := 0.0
	for rest := page; ; {
		at := bytes.Index(rest, retryMetric)
		if at < 0 {
			return int(sum)
		}
		rest = rest[at+1:]
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		n, _ := strconv.ParseFloat(string(line[bytes.LastIndexByte(line, ' ')+1:]), 64)
		sum += n
	}
}
