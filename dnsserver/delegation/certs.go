package delegation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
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

// region is what its certificate says at one address.
type region struct {
	name, at string
	err      error // it could not be looked at
	missing  []string
	expires  time.Time
	doubt    error // why this machine does not trust it
}

// gatherRegions looks at the certificate of each region, where it is served by HTTPS.
func (a *asker) gatherRegions(ctx context.Context, o *Options, h *heard) []region {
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
		all.Go(func() { a.look(ctx, o, h, &out[i]) })
	}
	all.Wait()
	return out
}

// look makes a connection as a client does that was sent to the region by name.
func (a *asker) look(ctx context.Context, o *Options, h *heard, r *region) {
	port, _ := strconv.ParseUint(r.at, 10, 16)
	if port == 0 {
		port = 443
	}
	name := r.name + ".region." + o.Zone
	r.at = name
	var at netip.AddrPort
	for i := 0; i < len(h.children) && !at.IsValid(); i++ {
		if h.children[i].err != nil {
			continue
		}
		reply, err := a.ask(ctx, netip.AddrPortFrom(h.children[i].addr, dnsPort), question{name: name, qtype: dns.TypeA})
		if err == nil && len(addrsOf(reply.Answer)) > 0 {
			at = netip.AddrPortFrom(addrsOf(reply.Answer)[0], uint16(port))
		}
	}
	if !at.IsValid() {
		r.err = errors.New("no name server returned the region's IPv4 address")
		return
	}
	r.at = at.String()
	ctx, cancel := context.WithTimeout(ctx, 2*patience)
	defer cancel()
	conn, err := a.dial(ctx, "tcp", r.at)
	if err != nil {
		r.err = err
		return
	}
	defer func() { _ = conn.Close() }()
	zone := strings.TrimSuffix(o.Zone, ".")
	// Whatever is wrong with the certificate is to be told, so it is judged here rather than refused.
	client := tls.Client(conn, &tls.Config{ServerName: zone, InsecureSkipVerify: true, MinVersion: tls.VersionTLS12})
	if r.err = client.HandshakeContext(ctx); r.err == nil {
		r.judge(zone, client.ConnectionState().PeerCertificates, o.Now())
	}
}

// judge holds a certificate against all names by which clients come to the region.
func (r *region) judge(zone string, chain []*x509.Certificate, now time.Time) {
	leaf := chain[0]
	r.expires = leaf.NotAfter
	for _, wanted := range []string{"", "*.", "*.region.", "*.route."} {
		if leaf.VerifyHostname(strings.Replace(wanted, "*", "any", 1)+zone) != nil {
			r.missing = append(r.missing, wanted+zone)
		}
	}
	between := x509.NewCertPool()
	for _, c := range chain[1:] {
		between.AddCert(c)
	}
	_, r.doubt = leaf.Verify(x509.VerifyOptions{Intermediates: between, CurrentTime: now})
}

// soon is how long before its end a certificate is worth a warning.
const soon = 14 * 24 * time.Hour

func (r *region) findings(now time.Time) (out []Finding) {
	who := fmt.Sprintf("the certificate of region %s (%s)", r.name, r.at)
	if r.err != nil {
		return []Finding{{Grade: Warning, What: fmt.Sprintf("%s could not be checked: %v", who, r.err)}}
	}
	const renew = "replace the files at agent.tls.cert_file and key_file; the running agent reloads them"
	ends := r.expires.UTC().Format(time.DateOnly)
	if len(r.missing) > 0 {
		out = append(out, Finding{Grade: Wrong, What: who + " does not cover " + strings.Join(r.missing, ", "), Do: "issue a certificate for all four names, because clients use each of them, then " + renew})
	}
	switch {
	case now.After(r.expires):
		out = append(out, Finding{Grade: Wrong, What: who + " expired on " + ends, Do: renew})
	case r.expires.Sub(now) < soon:
		out = append(out, Finding{Grade: Warning, What: who + " expires on " + ends, Do: renew})
	case r.doubt != nil:
		out = append(out, Finding{Grade: Warning, What: fmt.Sprintf("%s is not trusted by this machine: %v", who, r.doubt), Do: "use a CA that your clients trust, and include the chain in the certificate file"})
	}
	if len(out) == 0 {
		out = append(out, Finding{Grade: OK, What: who + " covers all names and is valid until " + ends})
	}
	return out
}
