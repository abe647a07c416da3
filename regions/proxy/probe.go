package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// A gateway tests its link to another region with a POST to ProbePath, whose body the peer discards. ProbeHeader has a spillover token.
const (
	ProbePath   = "/v2/health/link"
	ProbeHeader = "Rhumb-Probe"
	// MaxProbeBytes is the size of the largest body that a gateway accepts there.
	MaxProbeBytes = 1 << 20
)

// ProbeReply is what a peer's answer to a probe shows, besides that the link works.
type ProbeReply struct {
	HasBody       bool // the peer has received the whole body
	SendsReceipts bool // it will also confirm the bodies of requests; see receipt.go
}

// Probe sends a body of the given size to a region's gateway, over the connection that requests share. With isFresh it uses a
// connection of its own instead, which shows whether one can be opened, and leaves none to keep alive.
func (p *Proxy) Probe(ctx context.Context, to core.RegionID, at core.Endpoint, size int, isFresh bool) (ProbeReply, error) {
	send := func() (*http.Response, error) {
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, at.URL()+ProbePath, bytes.NewReader(make([]byte, size)))
		if err != nil {
			return nil, err
		}
		req.Header.Set(ProbeHeader, p.opts.SpillToken(to, core.Query{}))
		return p.links.ToRegion(link.Target{Scheme: at.Scheme, Host: at.HostPort(), Fresh: isFresh, Whole: true}).RoundTrip(req)
	}
	res, err := send()
	if errors.Is(err, link.ErrNotHTTP2) {
		res, err = send()
	}
	if err != nil {
		return ProbeReply{}, err
	}
	_ = res.Body.Close()
	if res.StatusCode >= http.StatusInternalServerError { // a load balancer or proxy has not reached the gateway
		return ProbeReply{}, fmt.Errorf("status %d", res.StatusCode)
	}
	return ProbeReply{HasBody: res.StatusCode == http.StatusNoContent, SendsReceipts: res.Header[receiptHeader] != nil}, nil
}

// ConfirmProbe answers a probe whose body has been received.
func ConfirmProbe(w http.ResponseWriter, r *http.Request) {
	if isDirect(r) {
		w.Header().Set(receiptHeader, "whole")
	}
	w.WriteHeader(http.StatusNoContent)
}
