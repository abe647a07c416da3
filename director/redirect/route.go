package redirect

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// routePath serves the ranked regions: ?model=NAME, plus &client=ADDRESS to query for another client, and
// &drained=true to list drained regions too.
const routePath = "/v1/route"

// allLost marks a response as a best guess because no region is healthy.
const allLost = "all-lost"

// ranking is the /v1/route response. Clients may use it for TTL, but HTTP caches must not store it:
// it depends on the client's location, and a repeat request within the TTL usually means that a
// region has failed.
type ranking struct {
	Decision  string         `json:"decision"`
	Model     core.ModelName `json:"model"`  // empty if none was named
	Client    netip.Prefix   `json:"client"` // client prefix; empty if unknown
	Cell      core.CellID    `json:"cell"`
	TTL       int64          `json:"ttl"` // seconds
	Degraded  string         `json:"degraded,omitempty"`
	Endpoints []endpoint     `json:"endpoints"` // in the order to try them
	// Geography is the restriction that the client must send to the endpoints as Rhumb-Geography. BoundModels holds the
	// further restrictions of single models, if none was named.
	Geography   core.Residency                    `json:"geography,omitempty"`
	BoundModels map[core.ModelName]core.Residency `json:"bound_models,omitempty"`
	// Only and ModelsOnly are the same for Rhumb-Only.
	Only       string                    `json:"only,omitempty"`
	ModelsOnly map[core.ModelName]string `json:"models_only,omitempty"`
}

// endpoint is a candidate region. Durations are in milliseconds.
type endpoint struct {
	Region      core.RegionID `json:"region"`
	URL         string        `json:"url"`
	Addresses   []netip.Addr  `json:"addresses"`
	RTT         float64       `json:"rtt_ms"`
	Wait        float64       `json:"wait_ms"`
	Slowdown    float64       `json:"slowdown_ms,omitempty"`
	State       string        `json:"state"`
	Reason      string        `json:"reason"`
	Geographies []string      `json:"geographies,omitempty"`
}

// route answers a request to [routePath].
func (h *Handler) route(r *http.Request) outcome {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		a := failed(http.StatusMethodNotAllowed, resultBadMethod, "Method Not Allowed")
		a.allow = "GET, HEAD"
		return a
	}
	// Reject a partly invalid query, since the invalid part may be the model.
	query, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return failed(http.StatusBadRequest, resultBadQuery, "invalid query string: "+err.Error())
	}
	client := h.Client(r)
	if query.Has("client") {
		other, err := ParseClient(query.Get("client"))
		if err != nil {
			return failed(http.StatusBadRequest, resultBadQuery, err.Error())
		}
		if core.Unit(other) != core.Unit(client) {
			if a, ok := h.denyUnauthorized(r); ok {
				return a
			}
		}
		client = other
	}
	model, namedBy := core.ModelName(query.Get("model")), byQuery
	if model == "" {
		model, namedBy = h.headModel(r)
	}
	d, err := h.decide(r, model, client)
	withDrained := query.Get("drained") == "true"
	if withDrained && errors.Is(err, ErrBarred) && len(d.Candidates) > 0 {
		err = nil
	}
	if err != nil {
		return h.refusal(err, model, namedBy)
	}
	return h.ranked(&d, namedBy, withDrained)
}

// ParseClient parses an IP address or a client prefix (/24 or /48).
func ParseClient(text string) (netip.Addr, error) {
	if p, err := netip.ParsePrefix(text); err == nil && p == core.Unit(p.Addr()) {
		return p.Addr(), nil
	}
	addr, err := netip.ParseAddr(text)
	if err != nil {
		return addr, fmt.Errorf("client: want an IP address, such as 192.0.2.1, or its /%d or /%d", core.UnitBits4, core.UnitBits6)
	}
	return addr, nil
}

// denyUnauthorized returns an error response and true unless r has the admin token. Queries for other clients
// need it because they reveal locations and count as demand.
func (h *Handler) denyUnauthorized(r *http.Request) (a outcome, ok bool) {
	if h.token == nil {
		return failed(http.StatusForbidden, resultForbidden,
			"client: looking up another address requires an admin token, and this director has none (admin.token_file)"), true
	}
	if h.token.Shown(r.Header.Get("Authorization")) {
		return outcome{}, false
	}
	a = failed(http.StatusUnauthorized, resultForbidden,
		"client: to look up another address, send the director's admin token as Authorization: Bearer TOKEN")
	a.authenticate = "Bearer"
	return a, true
}

// minRouteTTL is the lowest TTL of a ranking. Its client fails over by itself, so a shorter one would only add lookups.
const minRouteTTL = director.DefaultTTL

// ranked lists a decision's candidates. It omits drained regions unless the client has asked for them or has no better one,
// since most clients would fail over to them too readily.
func (h *Handler) ranked(d *director.Decision, namedBy string, withDrained bool) outcome {
	out := ranking{
		Decision: d.ID, Model: d.Model, Client: d.Client.Unit, Cell: d.Client.Cell, TTL: int64(max(d.TTL, minRouteTTL) / time.Second),
		Endpoints: []endpoint{},
	}
	out.describeResidency(d)
	var errs []error
	candidates, drained := splitDrained(d.Candidates)
	if withDrained {
		candidates = append(candidates, drained...)
	}
	for i := range candidates {
		c := &candidates[i]
		base, err := h.base(c)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		out.Endpoints = append(out.Endpoints, endpoint{
			c.Region, base, h.addresses(c), millis(c.RTT), millis(c.Wait), millis(c.Slowdown), c.State.String(), c.Reason, c.Geographies,
		})
	}
	if len(out.Endpoints) == 0 {
		return h.refusal(fmt.Errorf("no candidate region has a usable URL: %w", errors.Join(errs...)), d.Model, namedBy)
	}
	a := outcome{status: http.StatusOK, result: resultRanked, namedBy: namedBy, decision: d.ID}
	if d.AllLost {
		a.result, a.degraded, out.Degraded = resultDegraded, true, allLost
	}
	a.content = out
	return a
}

// splitDrained separates the drained candidates from the others, and keeps the order of both. If the best is drained, the
// others are drained or lost, and all count as open.
func splitDrained(all []director.Candidate) (open, drained []director.Candidate) {
	isDrained := func(c director.Candidate) bool { return c.State == director.Draining }
	if !slices.ContainsFunc(all, isDrained) || isDrained(all[0]) {
		return all, nil
	}
	for _, c := range all {
		if isDrained(c) {
			drained = append(drained, c)
		} else {
			open = append(open, c)
		}
	}
	return open, drained
}

func millis(m core.Micros) float64 { return float64(m) / 1000 }
