package proxy

import (
	"net/http"
	"strconv"

	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// This file names the rank that the pool has chosen in a data-parallel server. If the server may have refused the request because
// of that, the request is repeated without a rank. Only its success shows that the rank was the cause, because any client can cause
// an error, and an error may quote the client's text.

func (a *podAttempt) nameRank(h http.Header) {
	if rank, isChosen := a.place.Pod.Rank(); isChosen && a.x.refusedRank == nil && h[engine.RankHeader] == nil {
		a.rank = strconv.Itoa(rank)
		h[engine.RankHeader] = []string{a.rank}
	}
}

// refusesRank reports whether the request should be repeated without a rank after a response.
func (a *podAttempt) refusesRank(res *http.Response) bool {
	status := res.StatusCode
	if a.rank == "" || status < http.StatusBadRequest || engine.MeansFull(status) {
		return false
	}
	text, _ := peekError(res) // a part is enough
	mayRejectHeader := status < http.StatusInternalServerError && !a.place.Pod.PodAcceptsRanks()
	if !mayRejectHeader && !engine.RefusesRank(status, string(text)) {
		return false
	}
	a.x.refusedRank = a.place.Pod
	return true
}

// confirmRank records that the attempt's pod has accepted the request.
func (a *podAttempt) confirmRank() {
	x := a.x
	switch {
	case a.rank != "":
		a.place.Pod.RecordRankAccepted(a.begun, true)
	case x.refusedRank != nil:
		x.refusedRank.RecordRankAccepted(a.begun, false)
		x.proxy.log.Warn("the pod refuses the header that names a rank, so it chooses its own ranks and fewer prompts may be cached",
			"header", engine.RankHeader, "model", x.req.Model, "pod", x.refusedRank.Pod().ID)
		x.refusedRank = nil
	}
}
