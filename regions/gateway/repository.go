package gateway

import (
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// indexEntry is a model in Triton's repository index. It has no version, because pods may differ in that.
type indexEntry struct {
	Name  core.ModelName `json:"name"`
	State string         `json:"state"`
}

// index lists the names in /v1/models. All are ready, since a request for one without a pod may wait or spill over.
func (g *Gateway) index(inbound *requestState) []indexEntry {
	entries := []indexEntry{}
	for _, name := range g.usableNames(inbound) {
		entries = append(entries, indexEntry{name, "READY"})
	}
	return entries
}

// maxIndexRequest is far more than Triton's only option, "ready", takes.
const maxIndexRequest = 4 << 10

// repositoryIndex serves POST /v2/repository/index. It waits for the body, because an earlier response resets an HTTP/2
// stream, which some clients report as a failure.
func (g *Gateway) repositoryIndex(inbound *requestState, r *http.Request) error {
	_, _ = io.CopyN(io.Discard, r.Body, maxIndexRequest) // the response does not depend on the body
	writeJSON(inbound, g.index(inbound))
	return nil
}

// indexCall serves RepositoryIndex.
func (g *Gateway) indexCall(inbound *requestState) {
	const models, name, state = 1, 1, 3 // field numbers
	var response rpc.Message
	for _, e := range g.index(inbound) {
		response = response.String(models, string(rpc.Message(nil).String(name, string(e.Name)).String(state, e.State)))
	}
	rpc.Reply(inbound, response)
}
