package autotls

import (
	"crypto/tls"
	"net"
	"testing"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// handshake returns the common name of the certificate that a listener shows, and the protocol that it chooses.
func handshake(listener *tls.Config, name string, protocols ...string) string {
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		defer far.Close()
		_ = tls.Server(far, listener).Handshake()
	}()
	client := tls.Client(near, &tls.Config{ServerName: name, NextProtos: protocols, InsecureSkipVerify: true})
	if client.Handshake() != nil {
		return "refused"
	}
	state := client.ConnectionState()
	return state.PeerCertificates[0].Subject.CommonName + "/" + state.NegotiatedProtocol
}

func TestLoneGatewayProvesItsNamesOnItsOwnPort(t *testing.T) {
	withRig(t, func(r *rig) {
		r.opts.Names = LoneNames([]string{"llm.test"})
		r.faults.directors = errNoDirectors
		r.start()
		r.expect(time.Minute, 1, 0)
		own := new(tls.Config)
		r.Secure(own)
		listener := admin.NewLiveTLS(own).HTTPServer(func(string) bool { return false })
		expect := func(want, name string, protocols ...string) {
			r.t.Helper()
			if got := handshake(listener, name, protocols...); got != want {
				r.t.Errorf("%s with %v: got %s, want %s", name, protocols, got, want)
			}
		}
		challenge := acme.Challenge{Identifier: acme.Identifier{Type: "dns", Value: "llm.test"}}
		if err := r.alpn.Present(r.t.Context(), challenge); err != nil {
			r.t.Fatal(err)
		}
		expect("ACME challenge/acme-tls/1", "llm.test", acmez.ACMETLS1Protocol)
		expect("refused", "other.test", acmez.ACMETLS1Protocol)
		expect("/h2", "llm.test", "h2", acmez.ACMETLS1Protocol) // clients keep the certificate during a renewal
		_ = r.alpn.CleanUp(r.t.Context(), challenge)
		expect("refused", "llm.test", acmez.ACMETLS1Protocol)
	})
}
