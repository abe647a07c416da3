package agent

import (
	"context"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/internal/engine"
	"github.com/rhumb-lb/rhumb/regions/triton"
)

func (a *Agent) newOllamaCollector(client *triton.Client) *ollamaCollector {
	fetch := func(ctx context.Context, at netip.AddrPort, path string) ([]byte, error) {
		body, _, err := client.Fetch(ctx, at, path, "")
		return body, err
	}
	return &ollamaCollector{pods: a.ollamaPods, fetch: fetch}
}

// HasOllama reports whether any pod, in rotation or not, runs Ollama.
func (p forwarder) HasOllama() bool {
	return slices.ContainsFunc(p.agent.catalog.Load().Pods, p.agent.runsOllama)
}

// OllamaPages returns the responses of the Ollama pods at a path.
func (p forwarder) OllamaPages(ctx context.Context, path string) ([][]byte, error) {
	return p.ollama.collect(ctx, path)
}

func (a *Agent) runsOllama(p regions.Pod) bool { return a.engine(p.ID) == engine.Ollama }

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

func (a *Agent) enginesOf(pods []regions.Pod) map[regions.PodID]string {
	engines := make(map[regions.PodID]string, len(pods))
	for _, p := range pods {
		engines[p.ID] = a.engine(p.ID)
	}
	return engines
}
