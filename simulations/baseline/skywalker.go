package baseline

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/engine"
)

// skywalker models SkyWalker (Xia and others, EuroSys 2026, arXiv 2505.24095, algorithm 1).
//
// Each region's balancer polls its pods and the other balancers. A pod is available if no request
// waits inside it; slots play no part. A request goes to another region only if no local pod is
// available. Among the available pods or regions, the longest prefix match wins.
//
// Clients reach the nearest balancer by DNS, with the same health checks as gdnsd.
type skywalker struct {
	dns
	nearest   [][]int // by region: all regions, nearest first
	balancers map[core.ModelName][]regionalBalancer
}

// regionalBalancer is SkyWalker's state for one model in one region.
type regionalBalancer struct {
	// available holds the pods that had no waiting request at the last poll.
	available map[core.PodID]bool
	// open reports whether the last poll found the region able to take forwarded requests.
	open bool
	// pods and peers are the paper's two prefix trees. They record which prompt prefixes were sent to each
	// local pod and to each other region.
	pods  prefixIndex[core.PodID]
	peers prefixIndex[int]
}

const (
	pollEvery = 100 * time.Millisecond
	// smallQueue is the longest queue at which a region still receives forwarded requests. The paper
	// calls it a small buffer and gives no number.
	smallQueue = 2
	// minMatch is the fraction of a prompt that must match for the prefix to decide between pods.
	// Below it, the least busy pod wins. The paper's evaluation gives 50% as an example.
	minMatch = 0.5
)

// Name implements engine.Policy.
func (*skywalker) Name() string { return "skywalker" }

// Begin implements engine.Policy.
func (s *skywalker) Begin(w *engine.World) {
	s.dns = dns{ttl: 5 * time.Second, scoped: true, choose: byDistance, startChecks: healthChecks(time.Second, time.Second, 1)}
	s.dns.Begin(w)
	s.nearest, s.balancers = nearFirst(w), map[core.ModelName][]regionalBalancer{}
	for _, m := range w.Models() {
		s.balancers[m] = make([]regionalBalancer, len(s.nearest))
	}
	w.Every(pollEvery, s.poll)
}

// poll refreshes the availability of every pod and region.
func (s *skywalker) poll() {
	for m, balancers := range s.balancers {
		for r := range balancers {
			b := &balancers[r]
			b.available = map[core.PodID]bool{}
			for id, waiting := range s.w.EngineQueues(r, m) {
				if waiting == 0 {
					b.available[id] = true
				}
			}
			report, reachable := s.w.Report(r, m)
			b.open = reachable && s.healthy[r] && len(b.available) > 0 && report.Queued <= smallQueue
		}
	}
}

// ChoosePod implements engine.Balancer.
func (s *skywalker) ChoosePod(region int, job engine.Job, pods []engine.Pod) (int, bool) {
	b := &s.balancers[job.Model][region]
	longest := 0
	for _, p := range pods {
		if b.available[p.ID] {
			longest = max(longest, b.pods.match(p.ID, job))
		}
	}
	if float64(longest) < minMatch*float64(job.Prompt) {
		longest = 0
	}
	i, ok := leastActive(s.w, pods, func(p engine.Pod) bool {
		return b.available[p.ID] && b.pods.match(p.ID, job) >= longest
	})
	if ok {
		b.pods.add(pods[i].ID, job)
	}
	return i, ok
}

// ChooseRegion implements engine.Offloader. Among equal matches, the nearest region wins.
func (s *skywalker) ChooseRegion(from int, job engine.Job) (int, bool) {
	balancers := s.balancers[job.Model]
	peers := &balancers[from].peers
	best, longest := -1, -1
	for _, r := range s.nearest[from] {
		if n := peers.match(r, job); r != from && balancers[r].open && n > longest {
			best, longest = r, n
		}
	}
	if best < 0 {
		return 0, false
	}
	peers.add(best, job)
	return best, true
}

// prefixIndex records which prefixes were sent to which targets. Like the paper's tree, it has a
// maximum size and evicts the earliest records first. The zero value is empty.
type prefixIndex[T comparable] struct {
	tokens map[prefixRecord[T]]int // length of the prefix when it was last sent
	order  []prefixRecord[T]       // oldest first
}

type prefixRecord[T comparable] struct {
	target T
	prefix uint64
}

// maxPrefixRecords is the maximum number of records in a prefixIndex. It exceeds the number of prefixes
// that a region's pods can cache.
const maxPrefixRecords = 100_000

// match returns how many leading tokens of the job's prompt were sent to the target before.
func (x *prefixIndex[T]) match(target T, job engine.Job) int {
	longest := 0
	for _, p := range job.Prefixes {
		longest = max(longest, min(p.Tokens, x.tokens[prefixRecord[T]{target, p.Name}]))
	}
	return longest
}

// add records that the job was sent to the target.
func (x *prefixIndex[T]) add(target T, job engine.Job) {
	if x.tokens == nil {
		x.tokens = map[prefixRecord[T]]int{}
	}
	for _, p := range job.Prefixes {
		record := prefixRecord[T]{target, p.Name}
		if _, known := x.tokens[record]; !known {
			x.order = append(x.order, record)
		}
		x.tokens[record] = p.Tokens
	}
	for len(x.order) > maxPrefixRecords {
		delete(x.tokens, x.order[0])
		x.order = x.order[1:]
	}
}
