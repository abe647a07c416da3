package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/regions"
)

// readyPath is the path of unsigned probes. Agents answer it without an API key, with status 200 if the region has a
// pod and is not draining.
const readyPath = "/v2/health/ready"

// aliveAtExpiry is how recently before a certificate expired a region must have reported to be probed without
// signatures. A region that fell silent earlier may have been shut down, and its address may belong to someone else.
const aliveAtExpiry = time.Minute

// expiredCert describes the expired certificate that keeps a director from verifying a region's status.
type expiredCert struct {
	holder string
	at     time.Time // zero if no certificate has expired
}

// findExpired returns the first of a director's and a region's certificates to have expired by now.
func findExpired(own, region, now time.Time) expiredCert {
	first := expiredCert{"this director's", own}
	if !region.IsZero() && !region.After(own) {
		first = expiredCert{"the region's", region}
	}
	if !now.After(first.at) {
		return expiredCert{}
	}
	return first
}

// explains reports whether the expiry accounts for the silence of a region that last reported at the given time.
func (e expiredCert) explains(heard time.Time) bool {
	return !e.at.IsZero() && heard.After(e.at.Add(-aliveAtExpiry))
}

func (p *prober) expired(id regions.ID) expiredCert {
	return findExpired(p.member.Identity().Cert.NotAfter, p.member.RegionExpiry(id), p.now())
}

// probeUnsigned reports whether a region whose signed probe failed because of an expired certificate says that it is
// ready. The response proves nothing and carries no status. It only decides whether the addresses in the last verified
// status are served. Without it every region would count as lost, and directors would answer with dead ones too.
func (p *prober) probeUnsigned(ctx context.Context, r *regions.Region) bool {
	if !p.expired(r.ID).explains(r.Heard) {
		return false
	}
	_, result := p.get(ctx, r, readyPath)
	return result.Status == http.StatusOK
}

// describeHealth returns the reason for a region's state, extended by what the health signals do not show: an expired
// certificate, or a lack of pods.
func describeHealth(v *director.Verdict, r *regions.Region, e expiredCert, now time.Time) string {
	hasPods := slices.ContainsFunc(r.Models, func(m regions.ModelStatus) bool { return m.Pods.Taking() > 0 })
	switch {
	case e.explains(r.Heard) && now.Sub(r.Heard) >= director.StaleAfter:
		return fmt.Sprintf("%s certificate expired at %s: %s", e.holder, e.at.UTC().Format(time.RFC3339), v.Reason)
	case v.State == director.Ready && !hasPods:
		return v.Reason + ", but no pod takes requests"
	}
	return v.Reason
}

// healthReason returns the reason for a region's state, as shown in the log and the admin API.
func (n *Node) healthReason(v *director.Verdict) string {
	r := n.gossip.Snapshot().Region(v.Region)
	if r == nil {
		return v.Reason
	}
	return describeHealth(v, r, n.prober.expired(v.Region), n.opts.Now())
}

// certificateWarnings describes the members' certificates that have expired or are due for renewal.
func (n *Node) certificateWarnings() (out []string) {
	now := n.opts.Now()
	for _, c := range n.gossip.Certificates() {
		when := c.Expires.UTC().Format(time.RFC3339)
		switch {
		case c.Expires.IsZero():
		case now.After(c.Expires):
			out = append(out, fmt.Sprintf("the certificate of %s expired at %s; run rhumb renew", c.Member, when))
		case fleet.RenewalDue(c.Issued, c.Expires, now):
			out = append(out, fmt.Sprintf("the certificate of %s expires at %s; run rhumb renew", c.Member, when))
		}
	}
	return out
}
