package delegation

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
)

// Region is one of the zone's regions, with the URLs at which clients are served.
type Region struct {
	Name string
	URLs []string
}

// region is the result of inspecting a region's certificate at one address.
type region struct {
	name, at  string
	err       error // the certificate could not be fetched
	missing   []string
	wildcard  string // the wildcard for models' names, if it is missing
	expires   time.Time
	verifyErr error // chain verification error
}

// gatherRegions inspects the certificate at each HTTPS URL of each region.
func (cl *dnsClient) gatherRegions(ctx context.Context, o *Options, obs *observations) []region {
	var out []region
	for _, r := range o.Regions {
		for _, text := range r.URLs {
			if u, err := url.Parse(text); err == nil && u.Scheme == "https" {
				out = append(out, region{name: r.Name, at: u.Port()})
			}
		}
	}
	var all sync.WaitGroup
	for i := range out {
		all.Go(func() { cl.inspectCert(ctx, o, obs, &out[i]) })
	}
	all.Wait()
	return out
}

// inspectCert resolves the region's name through the zone's servers and fetches its certificate.
func (cl *dnsClient) inspectCert(ctx context.Context, o *Options, obs *observations, r *region) {
	port, _ := strconv.ParseUint(r.at, 10, 16)
	name := r.name + ".region." + o.Zone
	r.at = name
	var at netip.AddrPort
	for i := 0; i < len(obs.children) && !at.IsValid(); i++ {
		if obs.children[i].err != nil {
			continue
		}
		reply, err := cl.query(ctx, netip.AddrPortFrom(obs.children[i].addr, dnsPort), question{name: name, qtype: dns.TypeA})
		if err == nil && len(addrsOf(reply.Answer)) > 0 {
			at = netip.AddrPortFrom(addrsOf(reply.Answer)[0], cmp.Or(uint16(port), 443))
		}
	}
	if !at.IsValid() {
		r.err = errors.New("no name server returned the region's IPv4 address")
		return
	}
	r.at = at.String()
	ctx, cancel := context.WithTimeout(ctx, 2*queryTimeout)
	defer cancel()
	conn, err := cl.dial(ctx, "tcp", r.at)
	if err != nil {
		r.err = err
		return
	}
	defer func() { _ = conn.Close() }()
	zone := strings.TrimSuffix(o.Zone, ".")
	// Verify after the handshake instead, so that every problem can be reported.
	client := tls.Client(conn, &tls.Config{ServerName: zone, InsecureSkipVerify: true, MinVersion: tls.VersionTLS12})
	if r.err = client.HandshakeContext(ctx); r.err == nil {
		r.verifyCert(zone, client.ConnectionState().PeerCertificates, o.Roots, o.Now())
	}
}

// verifyCert verifies the chain and checks that it covers all names that clients use for the region.
func (r *region) verifyCert(zone string, chain []*x509.Certificate, roots *x509.CertPool, now time.Time) {
	leaf := chain[0]
	r.expires = leaf.NotAfter
	r.missing = slices.DeleteFunc([]string{zone, r.name + ".region." + zone, r.name + ".route." + zone},
		func(name string) bool { return leaf.VerifyHostname(name) == nil })
	if leaf.VerifyHostname("any."+zone) != nil {
		r.wildcard = "*." + zone
	}
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, r.verifyErr = leaf.Verify(x509.VerifyOptions{Roots: roots, Intermediates: intermediates, CurrentTime: now})
}

// expiryWarning is how long before a certificate expires that a warning is reported.
const expiryWarning = 14 * 24 * time.Hour

func (r *region) findings(now time.Time) (out []Finding) {
	subject := fmt.Sprintf("the certificate of region %s (%s)", r.name, r.at)
	if r.err != nil {
		return []Finding{{Grade: Warning, What: fmt.Sprintf("%s could not be checked: %v", subject, r.err)}}
	}
	const renew = "replace the files at agent.tls.cert_file and key_file; the running agent reloads them"
	ends := r.expires.UTC().Format(time.DateOnly)
	if len(r.missing) > 0 {
		out = append(out, Finding{Grade: Wrong, What: subject + " does not cover " + strings.Join(r.missing, ", "), Do: "issue a certificate that includes these names, because clients use them, then " + renew})
	}
	if r.wildcard != "" { // the private CA lists a joined region's models instead
		out = append(out, Finding{Grade: Warning, What: subject + " does not cover " + r.wildcard, Do: "check that it has each MODEL.ZONE name that clients use"})
	}
	switch {
	case now.After(r.expires):
		out = append(out, Finding{Grade: Wrong, What: subject + " expired on " + ends, Do: renew})
	case r.expires.Sub(now) < expiryWarning:
		out = append(out, Finding{Grade: Warning, What: subject + " expires on " + ends, Do: renew})
	case r.verifyErr != nil:
		out = append(out, Finding{Grade: Warning, What: fmt.Sprintf("%s is not trusted by this machine: %v", subject, r.verifyErr), Do: "use a CA that your clients trust, and include the chain in the certificate file"})
	}
	if len(out) == 0 {
		out = append(out, Finding{Grade: OK, What: subject + " covers all names and is valid until " + ends})
	}
	return out
}
