package scaffold

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
)

// Clients add the private CA to their trusted roots, so a thief of its key could pose as any site to them. Name constraints
// (RFC 5280 section 4.2.1.10) confine the CA to the fleet's zone.

// confine restricts a new CA to the zone, unless regions are known by names outside it. Each further region would then have a
// name that nobody can foresee, such as that of a cloud's load balancer.
func confine(ca *x509.Certificate, s *Spec) {
	if len(s.hostsOutsideZone()) > 0 {
		return
	}
	ca.PermittedDNSDomains = []string{s.Zone}
	ca.ExcludedIPRanges = []*net.IPNet{
		{IP: net.IPv4zero.To4(), Mask: net.CIDRMask(0, 8*net.IPv4len)},
		{IP: net.IPv6zero, Mask: net.CIDRMask(0, 8*net.IPv6len)},
	}
}

// widenCA lets a confined CA sign for the hosts that have been added outside the zone. The CA keeps its key and name, so earlier
// certificates stay valid under both versions.
func (k *keyStore) widenCA(s *Spec) error {
	if s.ACME != "" || !k.has(tlsCA+".crt") || !k.has(tlsCA+".key") {
		return nil
	}
	ca, err := k.loadPair(tlsCA)
	if err != nil {
		return err
	}
	permitted := ca.cert.PermittedDNSDomains
	missing := slices.DeleteFunc(s.hostsOutsideZone(), func(host string) bool {
		return slices.ContainsFunc(permitted, func(domain string) bool { return strings.HasSuffix("."+host, "."+domain) })
	})
	if len(permitted) == 0 || len(missing) == 0 {
		return nil
	}
	wider := *ca.cert
	wider.SerialNumber = nil // for a new one
	wider.PermittedDNSDomains = slices.Concat(permitted, missing)
	der, err := x509.CreateCertificate(rand.Reader, &wider, &wider, ca.key.Public(), ca.key)
	if err != nil {
		return fmt.Errorf("extend the private CA to %s: %w", strings.Join(missing, ", "), err)
	}
	file := k.path(tlsCA + ".crt")
	k.record(tlsCA + ".crt")
	k.warnings = append(k.warnings, fmt.Sprintf("%s now also covers %s; give it to all clients and members before you deliver any new tls.crt or invite that region",
		file, strings.Join(missing, ", ")))
	return writeFile(file, encodeCert(der))
}
