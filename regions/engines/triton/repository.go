package triton

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// ModelState is Triton's state of one model version in a repository.
type ModelState string

// StateReady is the state of a model version that serves requests, in Triton's model repository extension of the KServe v2
// protocol. A model that was never loaded has no state.
const StateReady ModelState = "READY"

// IndexEntry is one version of a model in a server's repository.
type IndexEntry struct {
	Name    core.ModelName `json:"name"`
	Version string         `json:"version"` // empty for a model that was never loaded
	State   ModelState     `json:"state"`   // empty for a model that was never loaded
	Reason  string         `json:"reason"`  // why it is unavailable, such as "unloaded"
}

// Index lists the models in a server's repository, loaded or not, in the
// server's order. A status other than 200 yields a [*StatusError].
func (c *Client) Index(ctx context.Context, at netip.AddrPort) ([]IndexEntry, error) {
	body, err := c.fetch(ctx, at, call{method: http.MethodPost, path: "/v2/repository/index", body: "{}"})
	if err != nil {
		return nil, fmt.Errorf("fetch repository index of pod %s: %w", core.PlainAddr(at), err)
	}
	entries, err := decodeIndex(body)
	if err != nil {
		return nil, fmt.Errorf("read the repository index of pod %s: %w", core.PlainAddr(at), err)
	}
	return entries, nil
}

// decodeIndex parses a repository index. It ignores unknown fields, which
// Triton adds between releases, and rejects entries without a name.
func decodeIndex(body []byte) ([]IndexEntry, error) {
	var entries []IndexEntry
	if err := json.Unmarshal(body, &entries); err != nil {
		return nil, fmt.Errorf("want a JSON list of models: %w", err)
	}
	for i, e := range entries {
		if e.Name == "" {
			return nil, fmt.Errorf("entry %d has no name", i+1)
		}
	}
	return entries, nil
}
