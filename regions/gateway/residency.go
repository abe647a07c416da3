package gateway

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

// residencyReason is the Rhumb-Reason for a request that has reached a region outside its geographies.
const residencyReason = "residency"

// bindHost applies the restriction of the host name that the client used. X-Forwarded-Host counts whoever sent it,
// since it can only narrow the restriction. It also covers spillover from an agent that knows no geographies.
func (g *Gateway) bindHost(inbound *requestState, r *http.Request) {
	hosts, known := g.opts.BoundHosts()
	inbound.hostsUnknown = !known
	if len(hosts) == 0 {
		return
	}
	inbound.residency = hosts[hostName(r.Host)]
	for _, list := range r.Header["X-Forwarded-Host"] {
		for host := range strings.SplitSeq(list, ",") {
			inbound.residency = inbound.residency.And(hosts[hostName(host)])
		}
	}
}

// hostName returns a host in lower case, without its port and final dot.
func hostName(host string) string {
	name, _, _ := strings.Cut(strings.TrimSpace(host), ":")
	return strings.ToLower(strings.TrimSuffix(name, "."))
}

// bindRequest adds the restrictions of the key, the request and the region that spilled it over.
func (inbound *requestState) bindRequest(r *http.Request) error {
	asked, err := regions.RequestedResidency(r.Header[regions.GeographyHeader], r.URL.RawQuery)
	if err != nil {
		return badRequest(err.Error())
	}
	inbound.residency = inbound.residency.And(inbound.key.Residency()).And(asked).And(inbound.spilled.Residency)
	return nil
}

// checkResidency returns an error unless this region may serve the request. It reads none of the body.
func (g *Gateway) checkResidency(inbound *requestState, r *http.Request) error {
	if !inbound.key.Within(g.opts.Region) {
		return misdirected(inbound.key.Regions)
	}
	if err := inbound.bindRequest(r); err != nil || inbound.residency == "" {
		return err
	}
	if !inbound.residency.Allows(g.opts.Geographies(g.opts.Region)) {
		return &refusal{
			status: http.StatusMisdirectedRequest, reason: residencyReason, notStarted: true,
			text: "this request may be served only in the geography " + inbound.residency.String() +
				", which does not include this region; use a host name of that geography, or rhumb connect",
		}
	}
	if !inbound.isSpilledIn() {
		inbound.enforced = inbound.residency
	}
	return nil
}

// spillResidency returns the restriction on the other regions that may serve the request. While the restrictions of host
// names are unknown, only a region that has all of this one's labels is certain to meet them.
func (g *Gateway) spillResidency(inbound *requestState) regions.Residency {
	if !inbound.hostsUnknown {
		return inbound.residency
	}
	return inbound.residency.And(regions.Residency(strings.Join(g.opts.Geographies(g.opts.Region), ";")))
}

// servingGeography returns the labels of the last region in which a request was tried.
func (g *Gateway) servingGeography(rec *usage.Record) string {
	return strings.Join(g.opts.Geographies(cmp.Or(regions.ID(rec.SpilledTo), g.opts.Region)), ",")
}
