package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// A request that another model serves, because its own has no pod, joins no queue of that model. This file makes it count
// as demand all the same, since only demand brings a pod back.

const (
	// unmetDemand is the value of queueingHeader in a request that only reports such demand to a region.
	unmetDemand = "unmet"
	// reportUnmetEvery is the least time between two reports for a model. It is well below admit.RefusedFor.
	reportUnmetEvery = 2 * time.Second
)

// CountUnmet counts a request in [Proxy.Refused] if its model, which must be known, has no pod here.
func (p *Proxy) CountUnmet(model core.ModelName) {
	if !p.local.Pool.HasPodInRotation(model) {
		p.local.Queue.CountRefused(model)
	}
}

// ReportUnmet makes the region in which req would have waited call [Proxy.CountUnmet]. It does not block.
func (p *Proxy) ReportUnmet(req core.Query) {
	if _, isRecent := p.reportsUnmet.LoadOrStore(req.Model, true); isRecent {
		return
	}
	go func() {
		defer p.reportsUnmet.Delete(req.Model)
		ctx, cancel := context.WithTimeout(meter.NewContext(p.dismissed, &meter.Account{ReportsUnmet: true}), reportUnmetEvery)
		defer cancel()
		// This request takes no slot, and names its model in the body, where a slash is allowed. No pod gets it.
		body, _ := json.Marshal(map[string]core.ModelName{"model": req.Model})                       // never fails
		r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "/tokenize", bytes.NewReader(body)) // likewise
		r.Header.Set("Content-Type", "application/json")
		p.Forward(noClient{}, r, &core.Query{Request: core.Request{
			Model: req.Model, Frontend: core.OpenAI, NoSlot: true, Key: req.Key, Team: req.Team, AllowedRegions: req.AllowedRegions, Residency: req.Residency,
		}})
		<-ctx.Done()
	}()
}

// noClient is a ResponseWriter that discards the response.
type noClient struct{}

func (noClient) Header() http.Header         { return http.Header{} }
func (noClient) WriteHeader(int)             {}
func (noClient) Write(p []byte) (int, error) { return len(p), nil }
