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
func (g *Gateway) bindHost(v *requestState, r *http.Request) {
	hosts, known := g.opts.BoundHosts()
	v.hostsUnknown = !known
	if len(hosts) == 0 {
		return
	}
	v.residency = hosts[hostName(r.Host)]
	for _, list := range r.Header["X-Forwarded-Host"] {
		for host := range strings.SplitSeq(list, ",") {
			v.residency = v.residency.And(hosts[hostName(host)])
		}
	}
}

// hostName returns a host in lower case, without its port and final dot.
func hostName(host string) string {
	name, _, _ := strings.Cut(strings.TrimSpace(host), ":")
	return strings.ToLower(strings.TrimSuffix(name, "."))
}

// bindRequest adds the restrictions of the key, the request and the region that spilled it over.
func (v *requestState) bindRequest(r *http.Request) error {
	asked, err := regions.RequestedResidency(r.Header[regions.GeographyHeader], r.URL.RawQuery)
	if err != nil {
		return badRequest(err.Error())
	}
	v.residency = v.residency.And(v.key.Residency()).And(asked).And(v.spilled.Residency)
	return nil
}

// checkResidency returns an error unless this region may serve the request. It reads none of the body.
func (g *Gateway) checkResidency(v *requestState, r *http.Request) error {
	if !v.key.Within(g.opts.Region) {
		return misdirected(v.key.Regions)
	}
	if err := v.bindRequest(r); err != nil || v.residency == "" {
		return err
	}
	if !v.residency.Allows(g.opts.Geographies(g.opts.Region)) {
		return &refusal{
			status: http.StatusMisdirectedRequest, reason: residencyReason, notStarted: true,
			text: "this request may be served only in the geography " + v.residency.String() +
				", which does not include this region; use a host name of that geography, or rhumb connect",
		}
	}
	if v.spilled.From == "" {
		v.enforced = v.residency
	}
	return nil
}

// spillResidency returns the restriction on the other regions that may serve the request. While the restrictions of host
// names are unknown, only a region that has all of this one's labels is certain to meet them.
func (g *Gateway) spillResidency(v *requestState) regions.Residency {
	if !v.hostsUnknown {
		return v.residency
	}
	return v.residency.And(regions.Residency(strings.Join(g.opts.Geographies(g.opts.Region), ";")))
}

// servingGeography returns the labels of the last region in which a request was tried.
func (g *Gateway) servingGeography(rec *usage.Record) string {
	return strings.Join(g.opts.Geographies(cmp.Or(regions.ID(rec.SpilledTo), g.opts.Region)), ",")
}
