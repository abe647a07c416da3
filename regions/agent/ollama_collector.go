package agent

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/singleflight"
)

const (
	// ollamaTimeout bounds one round of requests to the pods. Ollama reads each model's files to list it.
	ollamaTimeout = 5 * time.Second
	// maxOllamaRequests is the number of pods that are asked concurrently.
	maxOllamaRequests = 64
)

var errNoOllamaResponse = errors.New("no Ollama server has responded, try again")

// ollamaCollector reads a page from all Ollama pods of a region. It is safe for concurrent use.
type ollamaCollector struct {
	// pods returns the pods to ask, and fetch one pod's response at a path.
	pods  func() []netip.AddrPort
	fetch func(ctx context.Context, at netip.AddrPort, path string) ([]byte, error)

	rounds singleflight.Group
}

// collect returns the pages of the pods that respond, which must not be modified. Concurrent calls share a round of
// requests, so that clients cannot multiply the load on the pods.
func (c *ollamaCollector) collect(ctx context.Context, path string) [][]byte {
	round := func() (any, error) { return c.round(context.WithoutCancel(ctx), path), nil }
	result, _, _ := c.rounds.Do(path, round)
	return result.([][]byte)
}

func (c *ollamaCollector) round(ctx context.Context, path string) [][]byte {
	ctx, cancel := context.WithTimeout(ctx, ollamaTimeout)
	defer cancel()
	pods := c.pods()
	pages := make([][]byte, len(pods))
	var requests errgroup.Group
	requests.SetLimit(maxOllamaRequests)
	for i, at := range pods {
		requests.Go(func() (err error) {
			pages[i], err = c.fetch(ctx, at, path)
			return err
		})
	}
	_ = requests.Wait() // health checks report a pod that fails
	return slices.DeleteFunc(pages, func(page []byte) bool { return len(page) == 0 })
}
