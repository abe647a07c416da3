package config

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// BackendSources returns a source of pods for each URL. A pod is named HOST:PORT, followed by its path if that server is
// listed with several. An error starts with the URL's position, and does not quote it because it may hold a secret.
func BackendSources(urls []string) ([]discovery.Source, error) {
	pods := make([]core.Pod, len(urls))
	paths, hasSeveralPaths := map[core.PodID]string{}, map[core.PodID]bool{}
	for i, url := range urls {
		pod, err := discovery.ParseURL(url)
		if err != nil {
			return nil, fmt.Errorf("%d of %d: %w", i+1, len(urls), err)
		}
		if other, listed := paths[pod.ID]; listed && other != pod.Path {
			hasSeveralPaths[pod.ID] = true
		}
		pods[i], paths[pod.ID] = pod, pod.Path
	}
	var sources []discovery.Source
	for _, pod := range pods {
		if hasSeveralPaths[pod.ID] {
			pod.ID += core.PodID(pod.Path)
		}
		sources = append(sources, discovery.NewPod(pod))
	}
	return sources, nil
}
