package proxy

// Stateful requests must reach the pod that holds their state, but the agents of a region do not
// share which pod that is. Each agent first tries the pod that it remembers. While pods report that
// they lack the state, it tries the others, in an order that is the same for all agents. A new
// sequence starts on the first pod in that order, so that another agent's first guess is right.

import (
	"io"
	"net/http"
	"regexp"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

// pin restricts a stateful request to the pod most likely to hold its state.
func (x *exchange) pin() {
	state := x.req.State
	if state.ID == "" || state.Kind == core.StateRequest && state.Creates {
		return
	}
	key := stateKey(&x.req.Request, state.ID)
	owner, known := x.proxy.owners.Get(key)
	if state.Kind == core.StateRequest {
		// A cancellation takes no slot, so that it does not queue behind the
		// request that it cancels. Removing the owner entry allows only one such
		// bypass per running request. A gRPC stream still needs a slot, because it
		// may carry other requests too.
		if known && x.proxy.owners.Remove(key) {
			x.req.Pods = []core.PodID{owner}
			x.req.NoSlot = !x.duplex()
			x.req.Replayable = false
		}
		return
	}
	if x.fleet != nil {
		x.pinRegion(owner)
		return
	}
	// With no eligible pod and no known owner, do not pin the request. It then
	// spills over, as the request that created the state must have done.
	pods := x.proxy.local.Pool.Eligible(x.req)
	if isLocal := len(pods) > 0 && !x.search.Futile(); isLocal || known {
		x.candidates = searchOrder(key, pods, owner)
		x.pinNext()
	}
}

func (x *exchange) pinNext() {
	x.req.Pods = x.candidates[:1:1]
	x.candidates = x.candidates[1:]
}

// searchOn directs a request to the next pod that may hold its state, or else to another region.
func (x *exchange) searchOn() {
	if len(x.candidates) > 0 {
		x.pinNext()
		return
	}
	if x.mayBeInAnotherRegion() {
		x.search.Exclude(x.attemptedRegion())
		x.req.Pods = nil
	}
}

// mayBeInAnotherRegion reports whether a region other than the current attempt's could have the request's stored response.
// Sequences are not searched for, because clients of different regions may choose the same IDs.
func (x *exchange) mayBeInAnotherRegion() bool {
	state := x.req.State
	if state.Kind != core.StateResponse || state.ID == "" || x.isSpilledIn() {
		return false
	}
	peers := x.proxy.local.Places.Spill
	return peers != nil && peers.HasOtherHolder(x.proxy.opts.Now(), x.req, x.attemptedRegion())
}

func (x *exchange) attemptedRegion() core.RegionID {
	if peer := x.current.place.Region; peer != nil {
		return peer.Region()
	}
	return x.proxy.opts.Region
}

// lacksState reports whether a pod rejected the request because it does not hold
// the state, and another pod or region is left to try.
func (x *exchange) lacksState(res *http.Response) bool {
	isLast := len(x.candidates) == 0 && !x.mayBeInAnotherRegion()
	if isLast || x.duplex() {
		return false
	}
	message := res.Header.Get(rpc.MessageHeader)
	if res.StatusCode >= http.StatusBadRequest {
		text, _ := peekError(res) // a part may be enough
		message = string(text)
	}
	if x.req.State.Kind == core.StateSequence {
		return strings.Contains(strings.ReplaceAll(message, "%20", " "), "must specify the START flag")
	}
	return res.StatusCode == http.StatusNotFound || strings.Contains(message, x.req.State.ID) && strings.Contains(message, "not found")
}

// trackRunning records which pod runs a request that has an ID, so that a cancellation can find it.
// An empty pod ID deletes the record.
func (x *exchange) trackRunning(pod core.PodID) {
	switch state := x.req.State; {
	case state.Kind != core.StateRequest || !state.Creates:
	case pod == "":
		x.proxy.owners.Remove(stateKey(&x.req.Request, state.ID))
	default:
		x.proxy.owners.Add(stateKey(&x.req.Request, state.ID), pod)
	}
}

// rememberOwner records that a pod holds the state of a request that it has served.
func (x *exchange) rememberOwner(pod core.PodID, res *http.Response) {
	state := x.req.State
	if state.Kind != core.StateSequence && state.Kind != core.StateResponse || pod == "" {
		return
	}
	if code, ended := rpc.Answered(res.Header); res.StatusCode != http.StatusOK || ended && code != rpc.OK {
		return
	}
	remember := func(id string) { x.proxy.owners.Add(stateKey(&x.req.Request, id), pod) }
	if state.ID != "" {
		remember(state.ID)
	}
	if state.Kind != core.StateResponse || !state.Creates {
		return
	}
	if s, streams := res.Body.(*stream); !streams {
		res.Body = &idReader{ReadCloser: res.Body, found: remember}
	} else if match := firstID.FindSubmatch(s.out); match != nil && !x.current.resuming {
		remember(string(match[1]))
	}
}

var firstID = regexp.MustCompile(`"id"\s*:\s*"([^"]+)"`)

// idReader finds the ID near the start of a response or of its first event.
type idReader struct {
	io.ReadCloser
	head  []byte
	found func(id string) // nil once the search is over
}

func (r *idReader) Read(p []byte) (int, error) {
	const window = 4 << 10
	n, err := r.ReadCloser.Read(p)
	if r.found == nil {
		return n, err
	}
	r.head = append(r.head, p[:min(n, window-len(r.head))]...)
	match := firstID.FindSubmatch(r.head)
	if match != nil {
		r.found(string(match[1]))
	}
	if match != nil || len(r.head) == window {
		r.head = nil
		r.found = nil
	}
	return n, err
}
