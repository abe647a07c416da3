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

// watchEvery is how often agents are asked how much load there is, as in virtual time.
const watchEvery = 200 * time.Millisecond

// watch records a region's load and slots, as its agent counts them, and how often it sent
// requests to pods again.
func (s *show) watch(ctx context.Context, i int) error {
	r := s.world.regions[i]
	tick := time.NewTicker(watchEvery)
	defer tick.Stop()
	again := 0
	for {
		load, slots := s.world.staff.capacity(ctx, r)
		if ctx.Err() != nil {
			return nil
		}
		n := r.replayed(ctx)
		at := time.Since(s.began)
		s.note(func(to *simulations.Recorder) {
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

// staying finds a pod that is there, and was not told to end.
func (r *site) staying(name string) *pod {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.pods {
		if p.name == name && !p.leaves {
			return p
		}
	}
	return nil
}

// replays is the metric of attempts that were begun again.
var replays = []byte("\nrhumb_proxy_replays_total")

// replayed is how many attempts the agent has begun again in its life, 0 if it does not say.
func (r *site) replayed(ctx context.Context) int {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+r.world.ground.admin(r.name).String()+"/metrics", http.NoBody)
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
		at := bytes.Index(rest, replays)
		if at < 0 {
			return int(sum)
		}
		rest = rest[at+1:]
		line, _, _ := bytes.Cut(rest, []byte("\n"))
		n, _ := strconv.ParseFloat(string(line[bytes.LastIndexByte(line, ' ')+1:]), 64)
		sum += n
	}
}
