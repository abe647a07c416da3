package invite

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func newCA(t *testing.T) *fleet.Authority {
	t.Helper()
	ca, err := fleet.NewAuthority("test", time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

// desk is a running server with invitations for eu and us. It admits a machine by returning its name.
type desk struct {
	eu, us   Invitation
	admitted atomic.Int32
	late     atomic.Bool // the server's clock is past the expiry
	wait     func() error
	stop     func()
}

func newDesk(t *testing.T, presents tls.Certificate) *desk {
	t.Helper()
	return newDeskAs(t, presents, "127.0.0.1")
}

// newDeskAs starts a server whose invitations name the given host.
func newDeskAs(t *testing.T, presents tls.Certificate, host string) *desk {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d, expires := &desk{}, time.Now().Add(time.Hour)
	address := strings.Replace(l.Addr().String(), "127.0.0.1", host, 1)
	s := NewServer(Options{
		CA: presents, Address: address, Names: []string{"eu", "us"}, Expires: expires, Report: func(string, string, error) {},
		Admit: func(name string, request []byte) ([]byte, error) {
			if len(request) > 0 {
				return nil, errors.New("bad request")
			}
			d.admitted.Add(1)
			return []byte(name), nil
		},
		Now: func() time.Time {
			if d.late.Load() {
				return expires
			}
			return time.Now()
		},
	})
	d.eu, d.us = s.Invitations()[0], s.Invitations()[1]
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, l) }()
	d.wait, d.stop = sync.OnceValue(func() error { return <-ended }), cancel
	t.Cleanup(func() { cancel(); _ = d.wait() })
	return d
}

func refused(t *testing.T, i Invitation, request, want string) {
	t.Helper()
	if got, err := i.Redeem(t.Context(), []byte(request)); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %q, %v; want an error with %q", got, err, want)
	}
}

func TestAnInvitationWorksOnce(t *testing.T) {
	d := newDesk(t, newCA(t).TLS())
	refused(t, d.eu, "x", "bad request") // this does not use it up
	var attempts sync.WaitGroup
	var successes atomic.Int32
	for range 8 {
		attempts.Go(func() {
			if got, err := d.eu.Redeem(t.Context(), nil); err == nil && string(got) == "eu" {
				successes.Add(1)
			}
		})
	}
	attempts.Wait()
	if successes.Load() != 1 || d.admitted.Load() != 1 {
		t.Errorf("%d attempts succeeded, and %d were admitted", successes.Load(), d.admitted.Load())
	}
	refused(t, d.eu, "", "already used")
	if got, err := d.us.Redeem(t.Context(), nil); err != nil || string(got) != "us" {
		t.Errorf("the other invitation: %q, %v", got, err)
	}
	if err := d.wait(); err != nil {
		t.Errorf("the server must end by itself once all have joined: %v", err)
	}
}

func TestAnExpiredInvitationIsRefused(t *testing.T) {
	d := newDesk(t, newCA(t).TLS())
	if _, err := d.us.Redeem(t.Context(), nil); err != nil {
		t.Fatal(err)
	}
	d.late.Store(true)
	refused(t, d.eu, "", "has expired")
	d.stop()
	if err := d.wait(); err == nil || !strings.HasSuffix(err.Error(), "rhumb invite eu") {
		t.Errorf("the server ended with %v", err)
	}
}

func TestAnAlteredInvitationIsRefused(t *testing.T) {
	d := newDesk(t, newCA(t).TLS())
	text := d.eu.Text()
	altered := []string{"us" + text[2:], strings.Replace(text, "127.0.0.1", "[::ffff:127.0.0.1]", 1)}
	for i := strings.LastIndexByte(text, '/') + 1; i < len(text); i++ {
		other := "A"
		if text[i] == 'A' {
			other = "B"
		}
		altered = append(altered, text[:i]+other+text[i+1:])
	}
	for _, text := range altered {
		i, err := Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		refused(t, i, "", "was altered")
	}
	if n := d.admitted.Load(); n > 0 {
		t.Errorf("%d altered invitations were admitted", n)
	}
	if _, err := d.eu.Redeem(t.Context(), nil); err != nil {
		t.Errorf("the refusals spoiled the real invitation: %v", err)
	}
}

// Neither a member's certificate nor the public CA certificate lets a server receive an invitation's secret.
func TestOnlyTheCAKeyIsTrusted(t *testing.T) {
	ca := newCA(t)
	member, err := ca.Issue(fleet.Request{Role: fleet.RoleDirector, Name: "ns1"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	genuine := newDesk(t, ca.TLS()).eu
	for want, presents := range map[string]tls.Certificate{
		"does not hold the CA": {Certificate: [][]byte{member.Cert.DER, ca.TLS().Certificate[0]}, PrivateKey: member.TLS().PrivateKey},
		"invalid signature":    {Certificate: ca.TLS().Certificate, PrivateKey: member.TLS().PrivateKey},
	} {
		misled := genuine
		misled.Address = newDesk(t, presents).eu.Address
		refused(t, misled, "", want)
	}
}

func FuzzParse(f *testing.F) {
	for _, address := range []string{"192.0.2.1:7948", "[2001:db8::1]:1", "host.test:443", "0.0.0.0:1", "a@b:1", "a:1?b", ""} {
		f.Add("eu@" + address + "/" + strings.Repeat("A", 48))
	}
	f.Fuzz(func(t *testing.T, text string) {
		i, err := Parse(text)
		if err != nil {
			return
		}
		if again, err := Parse(i.Text()); err != nil || again != i || strings.ContainsAny(i.Address, "@/?# ") {
			t.Errorf("%q parses as %q, and again as %v, %v", text, i.Text(), again, err)
		}
	})
}

func TestTheInviterJoinsBehindNAT(t *testing.T) {
	const public = "192.0.2.10"
	original := hostnet.Dialer
	t.Cleanup(func() { hostnet.Dialer = original })
	hostnet.Dialer = func(d *net.Dialer) hostnet.DialFunc {
		return func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasPrefix(address, public) {
				return nil, &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}
			}
			return d.DialContext(ctx, network, address)
		}
	}
	d := newDeskAs(t, newCA(t).TLS(), public)
	ofAnotherFleet := d.eu
	ofAnotherFleet.code[0]++
	refused(t, ofAnotherFleet, "", "a firewall blocks this port")
	if got, err := d.eu.Redeem(t.Context(), nil); err != nil || string(got) != "eu" {
		t.Errorf("got %q, %v", got, err)
	}
}
