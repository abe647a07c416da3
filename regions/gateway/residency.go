package gateway

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// residencyReason is the Rhumb-Reason for a request that has reached a region that may not serve it.
const residencyReason = "residency"

// bindHost applies the restriction of the host name that the client used, which for gRPC is its :authority.
// X-Forwarded-Host counts whoever sent it, since a client can choose its Host as freely.
//
// A name that directors do not list, or an address, may be an alias of any bound name that leads to this region. The
// TLS server name cannot rule that out, because clients share a connection among names.
func (g *Gateway) bindHost(inbound *requestState, r *http.Request) {
	hosts, known := g.opts.BoundHosts()
	inbound.hostsUnknown = !known
	if len(hosts) == 0 {
		return
	}
	inbound.confinement = hosts[core.UnlistedHost]
	bind := func(host string) {
		if residency, isListed := hosts[core.HostName(host)]; isListed {
			inbound.residency = inbound.residency.And(residency)
			inbound.confinement = ""
		}
	}
	bind(r.Host)
	for _, list := range r.Header["X-Forwarded-Host"] {
		for host := range strings.SplitSeq(list, ",") {
			bind(host)
		}
	}
}

// bindRequest adds the restrictions of the key, the request and the region that spilled it over. It confines a request
// for an unlisted host, unless a director or another region has routed it.
func (inbound *requestState) bindRequest(r *http.Request) error {
	asked, namesRegions, err := core.RequestedResidency(r.Header, r.URL.RawQuery)
	if err != nil {
		return badRequest(err.Error())
	}
	inbound.residency = inbound.residency.And(inbound.key.Residency()).And(asked).And(inbound.spilled.Residency)
	if !namesRegions && !inbound.isSpilledIn() {
		inbound.residency = inbound.residency.And(inbound.confinement)
	}
	return nil
}

// confirm adds a request's restriction to the headers of its response.
func confirm(h http.Header, residency core.Residency) {
	if geographies := residency.Geographies(); geographies != "" {
		h[core.GeographyHeader] = []string{string(geographies)}
	}
	if only := residency.Only(); only != "" {
		h[core.OnlyHeader] = []string{only}
	}
}

// checkResidency returns an error unless this region may serve the request. It reads none of the body.
func (g *Gateway) checkResidency(inbound *requestState, r *http.Request) error {
	if !inbound.key.Within(g.opts.Region) {
		return misdirected(inbound.key.Regions)
	}
	if err := inbound.bindRequest(r); err != nil || inbound.residency == "" {
		return err
	}
	if !inbound.residency.Allows(g.opts.Region, g.opts.Geographies(g.opts.Region)) {
		return &refusal{
			status: http.StatusMisdirectedRequest, reason: residencyReason, notStarted: true,
			text: "this request may be served only in " + inbound.residency.Describe() +
				", which does not include this region; use a host name that leads there, or rhumb connect",
		}
	}
	if !inbound.isSpilledIn() {
		inbound.enforced = inbound.residency
	}
	return nil
}

// spillResidency returns the restriction on the other regions that may serve the request. While the restrictions of host
// names are unknown, only a region that has all of this one's labels is certain to meet them.
func (g *Gateway) spillResidency(inbound *requestState) core.Residency {
	if !inbound.hostsUnknown {
		return inbound.residency
	}
	return inbound.residency.And(core.Residency(strings.Join(g.opts.Geographies(g.opts.Region), ";")))
}

// servingGeography returns the labels of the last region in which a request was tried.
func (g *Gateway) servingGeography(rec *usage.Record) string {
	return strings.Join(g.opts.Geographies(cmp.Or(core.RegionID(rec.SpilledTo), g.opts.Region)), ",")
}
