package proxy

import (
	"bytes"
	"net/http"

	"github.com/rhumb-lb/rhumb/regions/internal/keepalive"
)

// A spilled request has one copy at most, although two regions look after it. The peer, which sees the pod, makes it. If
// the peer has no other pod that works, it hands that right back to the region that the request came from.

const (
	// copyHeader says in a request to a peer that the sender makes a copy on demand. In a 103 response it is that demand.
	copyHeader = "Rhumb-Copy"
	// isCopy is its value for a request that is a copy or has had one, and mayCopy that for any other.
	isCopy, mayCopy = "made", "allowed"
	// copyDemand is the demand in an event stream that has begun.
	copyDemand = keepalive.CopyDemand
)

// shareCopy tells a peer whether the request may be copied.
func (x *exchange) shareCopy(h http.Header) {
	if x.copyOf != nil || x.copied.Load() {
		h.Set(copyHeader, isCopy)
	} else {
		h.Set(copyHeader, mayCopy)
	}
}

// copyIsElsewhere reports whether another region has, or is in charge of, the attempt's copy.
func (a *attempt) copyIsElsewhere() bool {
	if a.dest.Region != nil {
		return a.departure.Load() != copyDemanded
	}
	// A copy that has output has won, and is the only attempt again.
	return a.x.req.From != "" && a.x.in.Header.Get(copyHeader) == isCopy && !a.producing.Load()
}

// demandCopy asks the region that the request came from for a copy, unless a local pod may yet have room for one.
func (a *attempt) demandCopy(resumes bool) {
	x := a.x
	if x.req.From == "" || x.in.Header.Get(copyHeader) == "" || x.proxy.opts.Pool.HasAlternative(a.elsewhere(resumes), a.dest.PodID()) {
		return
	}
	x.copied.Store(true)
	go func() { // the write may block
		if !x.beat.comment(copyDemand) {
			x.relay1xx(http.StatusEarlyHints, http.Header{copyHeader: {mayCopy}})
		}
	}()
}

// hearComment notes a peer's demand for a copy among the comments of its stream.
func (a *attempt) hearComment(p []byte) {
	if a.dest.Region != nil && bytes.Contains(p, []byte(copyDemand)) {
		a.departure.CompareAndSwap(staying, copyDemanded)
	}
}

// hear1xx notes a peer's demand for a copy, and relays any other informational response.
func (a *attempt) hear1xx(status int, h http.Header) {
	switch {
	case h[copyHeader] == nil:
		a.x.relay1xx(status, h)
	case a.dest.Region != nil:
		a.first.Store(0) // the client has none of it
		a.departure.CompareAndSwap(staying, copyDemanded)
	}
}
