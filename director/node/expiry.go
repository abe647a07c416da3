package node

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/probeclient"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/certificates/renewal"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// readyPath is the path of unsigned probes. Agents answer it without an API key, with status 200 if the region has a
// pod and is not draining.
const readyPath = "/v2/health/ready"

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

// expired returns the certificate whose expiry accounts for a region's silence, if there is one.
func (p *prober) expired(id core.RegionID) expiredCert {
	e := findExpired(p.member.Identity().Cert.NotAfter, p.member.RegionExpiry(id), p.now())
	if e.at.IsZero() || !p.member.SilencedByExpiry(id) {
		return expiredCert{}
	}
	return e
}

// hasExpiredAlone reports whether a region's certificate has expired while this director's is valid. A director whose own has
// expired hears of no renewal, so it cannot tell the regions apart.
func (p *prober) hasExpiredAlone(id core.RegionID) bool {
	return !p.expired(id).at.IsZero() && p.member.Identity().Cert.Valid(p.now()) == nil
}

// probeUnsigned reports whether a region whose signed probe failed because of an expired certificate says that it is
// ready. The response proves nothing and carries no status. It only decides whether the addresses in the last verified
// status are served. Without it every region would count as lost, and directors would answer with dead ones too.
//
// A region that is forgotten cannot return before a renewal, so it is also kept while it lacks only pods or a current TLS
// certificate.
func (p *prober) probeUnsigned(ctx context.Context, r *core.Region, signed controller.Reply, signedErr error) (ready bool) {
	if signed == controller.Account || p.expired(r.ID).at.IsZero() {
		return false
	}
	passes := func(path string) bool {
		_, result := p.get(ctx, r, path)
		return result.Status == http.StatusOK
	}
	present := isExpiredTLS(signedErr)
	if signed == controller.Stranger {
		ready = passes(readyPath)
		present = ready || passes(probeclient.LivePath)
	}
	if present {
		p.member.KeepRegion(r.ID)
	}
	return ready
}

func isExpiredTLS(err error) bool {
	invalid, ok := errors.AsType[x509.CertificateInvalidError](err)
	return ok && invalid.Reason == x509.Expired
}

// describeHealth returns the reason for a region's state, extended by what the health signals do not show: an expired
// certificate, or a lack of pods.
func describeHealth(v *director.Verdict, r *core.Region, e expiredCert, now time.Time) string {
	hasPods := slices.ContainsFunc(r.Models, func(m core.ModelStatus) bool { return m.Pods.Taking() > 0 })
	switch {
	case !e.at.IsZero() && now.Sub(r.Heard) >= director.StaleAfter:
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
	remedy := func(c gossip.MemberCert) string {
		return renewal.Of(c.FromIssuer, n.opts.Gossip.StageFile).Member(c.Member, c.Expires, n.opts.Gossip.Roots.LastToExpire())
	}
	for _, c := range n.gossip.Certificates() {
		when := c.Expires.UTC().Format(time.RFC3339)
		switch {
		case c.Expires.IsZero():
		case now.After(c.Expires):
			out = append(out, fmt.Sprintf("the certificate of %s expired at %s; %s", c.Member, when, remedy(c)))
		case fleet.RenewalDue(c.Issued, c.Expires, now):
			out = append(out, fmt.Sprintf("the certificate of %s expires at %s; %s", c.Member, when, remedy(c)))
		}
	}
	return out
}

// expiredDirectors returns the names of the directors whose certificates have expired.
func (n *Node) expiredDirectors() (names []string) {
	for _, c := range n.gossip.Certificates() {
		if c.Role == gossip.RoleDirector && !c.Expires.IsZero() && n.opts.Now().After(c.Expires) {
			names = append(names, c.Member)
		}
	}
	return names
}
