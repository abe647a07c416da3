package gateway

import (
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/rpc"
)

// indexEntry is a model in Triton's repository index. It has no version, because pods may differ in that.
type indexEntry struct {
	Name  regions.ModelName `json:"name"`
	State string            `json:"state"`
}

// index lists the names in /v1/models. All are ready, since a request for one without a pod may wait or spill over.
func (g *Gateway) index(v *requestState) []indexEntry {
	entries := []indexEntry{}
	for _, name := range g.usableNames(v) {
		entries = append(entries, indexEntry{name, "READY"})
	}
	return entries
}

// repositoryIndex serves POST /v2/repository/index.
func (g *Gateway) repositoryIndex(v *requestState) { writeJSON(v, g.index(v)) }

// indexCall serves RepositoryIndex.
func (g *Gateway) indexCall(v *requestState) {
	const models, name, state = 1, 1, 3 // field numbers
	var response rpc.Message
	for _, e := range g.index(v) {
		response = response.String(models, string(rpc.Message(nil).String(name, string(e.Name)).String(state, e.State)))
	}
	rpc.Reply(v, response)
}
