package agent

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

func (a *Agent) newOllamaCollector(client *triton.Client) *ollamaCollector {
	fetch := func(ctx context.Context, at netip.AddrPort, path string) ([]byte, error) {
		body, _, err := client.Fetch(ctx, at, path, "")
		return body, err
	}
	return &ollamaCollector{pods: a.ollamaPods, fetch: fetch}
}

// OllamaPages returns the responses at a path from the Ollama pods of some regions, as far as they respond.
func (p *forwarder) OllamaPages(ctx context.Context, path string, from []core.RegionID, caller core.Query) ([][]byte, error) {
	pages := make([][][]byte, len(from))
	var requests sync.WaitGroup
	for i, region := range from {
		requests.Go(func() {
			if region == p.agent.opts.Region {
				pages[i] = p.ollama.collect(ctx, path)
			} else if page, err := p.agent.fetchFromPeer(ctx, region, path, caller); err == nil {
				pages[i] = [][]byte{page}
			} else {
				p.agent.log.Debug("left a region out of Ollama's response", "peer", region, "path", path, "error", err)
			}
		})
	}
	requests.Wait()
	if all := slices.Concat(pages...); len(all) > 0 {
		return all, nil
	}
	return nil, errNoOllamaResponse
}

func (a *Agent) runsOllama(p core.Pod) bool { return a.engine(p.ID) == engine.Ollama }

// ollamaPods leaves out the pods that are out of rotation, because they may not respond. A pod without models is not.
func (a *Agent) ollamaPods() (pods []netip.AddrPort) {
	inRotation := a.podsInRotation()
	for _, p := range a.catalog.Load().Pods {
		if a.runsOllama(p) && (inRotation[p.ID] || len(p.Models) == 0) {
			pods = append(pods, p.OpenAI)
		}
	}
	return pods
}

func (a *Agent) enginesOf(pods []core.Pod) map[core.PodID]string {
	engines := make(map[core.PodID]string, len(pods))
	for _, p := range pods {
		engines[p.ID] = a.engine(p.ID)
	}
	return engines
}
