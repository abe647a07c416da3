package modelstats

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

const (
	// roundTimeout bounds one round of requests to the pods.
	roundTimeout = 2 * time.Second
	// roundGap is the pause after a round. It bounds the load that clients can put on the pods.
	roundGap = 50 * time.Millisecond
	// maxRequests is the number of pods that are asked concurrently.
	maxRequests = 64
)

// Pod is a pod that serves Triton's HTTP API.
type Pod struct {
	Address netip.AddrPort
	// Out reports that the pod is out of rotation. It is not asked, because it may not respond.
	Out bool
}

// Collector reads the statistics of a region's pods on demand. It is safe for concurrent use.
type Collector struct {
	pods  func() []Pod
	fetch func(context.Context, netip.AddrPort) ([]byte, error)

	turn         chan struct{} // holds a token while a caller uses the following fields
	began, ended time.Time     // of the last round
	reports      map[netip.AddrPort]Report
	sum          Report
}

// NewCollector returns a collector. fetch returns a pod's response at [Path].
func NewCollector(pods func() []Pod, fetch func(context.Context, netip.AddrPort) ([]byte, error)) *Collector {
	return &Collector{pods: pods, fetch: fetch, turn: make(chan struct{}, 1)}
}

// Collect returns the sum over all pods, read after the call began. Concurrent calls share a round of
// requests. A pod that gives no report counts with its previous one, so that the sum does not fall.
// The result must not be modified. The only error is that of ctx.
func (c *Collector) Collect(ctx context.Context) (Report, error) {
	asked := time.Now()
	select {
	case c.turn <- struct{}{}:
		defer func() { <-c.turn }()
	case <-ctx.Done():
		return Report{}, ctx.Err()
	}
	if c.began.After(asked) {
		return c.sum, nil
	}
	if !wakeup.Sleep(ctx, time.Until(c.ended.Add(roundGap))) {
		return Report{}, ctx.Err()
	}
	c.began = time.Now()
	c.round(context.WithoutCancel(ctx)) // other callers may be waiting for the result
	c.ended = time.Now()
	return c.sum, nil
}

func (c *Collector) round(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	pods := c.pods()
	reports := make([]Report, len(pods))
	var requests errgroup.Group
	requests.SetLimit(maxRequests)
	for i, pod := range pods {
		reports[i] = c.reports[pod.Address]
		if pod.Out {
			continue
		}
		requests.Go(func() error {
			body, err := c.fetch(ctx, pod.Address)
			if err != nil {
				return err
			}
			report, err := Parse(body)
			if err == nil {
				reports[i] = report
			}
			return err
		})
	}
	_ = requests.Wait() // a pod that failed keeps its previous report
	c.reports = make(map[netip.AddrPort]Report, len(pods))
	for i, pod := range pods {
		c.reports[pod.Address] = reports[i]
	}
	c.sum = Sum(slices.Collect(maps.Values(c.reports)))
}
