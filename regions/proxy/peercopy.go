package proxy

import (
	"bytes"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/keepalive"
)

// A spilled request gets one copy, although two regions look after it. The peer, which sees the pod, makes it. If
// the peer has no other pod that works, it hands that right back to the region that the request came from. Only if that
// copy stays silent can each region have one. A demand about a request that is itself a copy says that it hangs.

const (
	// copyHeader says in a request to a peer that the sender makes a copy on demand. In a 103 response it is that demand.
	copyHeader = "Rhumb-Copy"
	// isCopy is its value for a request that is a copy, and mayCopy that for any other.
	isCopy, mayCopy = "made", "allowed"
	// copyDemand is the demand in an event stream that has begun.
	copyDemand = keepalive.CopyDemand
)

// shareCopy tells a peer whether the request may be copied.
func (x *exchange) shareCopy(h http.Header) {
	if x.copyOf != nil {
		h.Set(copyHeader, isCopy)
	} else {
		h.Set(copyHeader, mayCopy)
	}
}

// peerMakesCopies reports whether the attempt's region is in charge of copying it.
func (a *attempt) peerMakesCopies() bool {
	return a.place.Region != nil && !a.peerNeedsCopy()
}

// peerNeedsCopy reports whether the attempt's region has demanded a copy, or may be unable to.
func (a *attempt) peerNeedsCopy() bool {
	return a.departure.Load() == copyDemanded || a.wire.peerLink.Load().IsSilent()
}

// isPeersCopy reports whether the request is another region's copy. One that has output has won, and is a copy no more.
func (a *attempt) isPeersCopy() bool {
	return a.x.isSpilledIn() && a.x.in.Header.Get(copyHeader) == isCopy && !a.producing.Load()
}

// demandCopy asks the region that the request came from for a copy, once.
func (a *attempt) demandCopy(now time.Time) {
	x := a.x
	if !x.isSpilledIn() || x.in.Header.Get(copyHeader) == "" || a.copies.demanded {
		return
	}
	a.copies.demanded = true
	a.countCopy(now, 0)
	go func() { // the write may block
		if !x.beat.comment(copyDemand) {
			x.relay1xx(http.StatusEarlyHints, http.Header{copyHeader: {mayCopy}})
		}
	}()
}

// hearComment notes a peer's demand for a copy among the comments of its stream.
func (a *attempt) hearComment(p []byte) {
	if a.place.Region != nil && bytes.Contains(p, []byte(copyDemand)) {
		a.departure.CompareAndSwap(staying, copyDemanded)
	}
}
