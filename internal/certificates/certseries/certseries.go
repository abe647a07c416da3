// Package certseries implements consecutive TLS certificates for one key. Each has a lifetime that clients accept, and
// together they last as long as their CA, so a server needs neither a renewal nor a signing key.
//
// A series is one PEM file. It begins with an ordinary certificate, and the others have a block type of their own, which
// programs that know only the first skip.
package certseries

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"time"
)

const laterBlockType = "RHUMB LATER CERTIFICATE"

const (
	// Lifetime is the longest that Apple's platforms accept, less a margin.
	Lifetime = 820 * 24 * time.Hour
	// overlap is the time in which two consecutive certificates are both valid. A server switches halfway through, which
	// tolerates wrong clocks and precedes the usual warnings of expiry.
	overlap = 90 * 24 * time.Hour
)

// Period is the validity of one certificate.
type Period struct{ NotBefore, NotAfter time.Time }

// Plan returns the periods of a series that is valid from start until end.
func Plan(start, end time.Time) (periods []Period) {
	for start.Add(Lifetime).Before(end) {
		periods = append(periods, Period{start, start.Add(Lifetime)})
		start = start.Add(Lifetime - overlap)
	}
	return append(periods, Period{start, end})
}

// Encode returns the file for DER certificates in the order of their periods.
func Encode(certificates [][]byte) (text []byte) {
	blockType := "CERTIFICATE"
	for _, der := range certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: der})...)
		blockType = laterBlockType
	}
	return text
}

// Series holds at least one certificate, in the order of their periods. An ordinary certificate file is a series of one.
type Series []tls.Certificate

// Parse is like [tls.X509KeyPair] for a series.
func Parse(certPEM, keyPEM []byte) (Series, error) {
	first, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return nil, err
	}
	s := Series{first}
	for block, rest := pem.Decode(certPEM); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != laterBlockType {
			continue
		}
		leaf, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of the series: %w", len(s)+1, err)
		}
		if !follows(leaf, s.Last()) {
			return nil, fmt.Errorf("certificate %d of the series has another key or does not continue the previous one; get the file again", len(s)+1)
		}
		chain := slices.Concat([][]byte{leaf.Raw}, first.Certificate[1:])
		s = append(s, tls.Certificate{Certificate: chain, PrivateKey: first.PrivateKey, Leaf: leaf})
	}
	return s, nil
}

func follows(next, previous *x509.Certificate) bool {
	hasSameKey := bytes.Equal(next.RawSubjectPublicKeyInfo, previous.RawSubjectPublicKeyInfo)
	return hasSameKey && next.NotBefore.Before(previous.NotAfter) && next.NotAfter.After(previous.NotAfter)
}

// Last returns the certificate whose expiry ends the series.
func (s Series) Last() *x509.Certificate { return s[len(s)-1].Leaf }

// At returns the certificate to serve at now. Before the series that is its first, and afterwards its last.
func (s Series) At(now time.Time) *tls.Certificate {
	i := 0
	for i+1 < len(s) && s[i].Leaf.NotAfter.Sub(now) < now.Sub(s[i+1].Leaf.NotBefore) {
		i++
	}
	return &s[i]
}

// Server returns a configuration that serves the current certificate. It requires TLS 1.2, since RFC 8996 deprecates
// earlier versions.
func (s Series) Server(now func() time.Time) *tls.Config {
	c := &tls.Config{MinVersion: tls.VersionTLS12}
	if len(s) == 1 {
		c.Certificates = s
	} else { // with Certificates set, a client that sends no name would always get the first
		c.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.At(now()), nil }
	}
	return c
}
