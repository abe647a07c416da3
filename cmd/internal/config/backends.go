package config

import (
	"fmt"
	"net/url"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/discovery"
)

// BackendSources returns a source of pods for each URL. An error starts with the URL's position, and does not quote it
// because it may hold a secret.
func BackendSources(backends []string) (sources []discovery.Source, err error) {
	paths := map[string]string{} // by server
	for i, backend := range backends {
		source, err := discovery.NewURL(backend)
		if err != nil {
			return nil, fmt.Errorf("%d of %d: %w", i+1, len(backends), err)
		}
		u, _ := url.Parse(backend) // NewURL has parsed it
		server, path := u.Scheme+"://"+u.Host, strings.TrimSuffix(strings.TrimSuffix(u.Path, "/"), "/v1")
		if other, listed := paths[server]; listed && other != path {
			return nil, fmt.Errorf("%d of %d: %s is listed with two paths; each backend needs its own host or port", i+1, len(backends), server)
		}
		sources, paths[server] = append(sources, source), path
	}
	return sources, nil
}
