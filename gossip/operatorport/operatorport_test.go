package operatorport

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestOperatorReachesOnlyTheNamedMemberBehindItsOwnNAT(t *testing.T) {
	original := hostnet.Dialer
	t.Cleanup(func() { hostnet.Dialer = original })
	for name, want := range map[string]error{"ns1": nil, "ns2": os.ErrDeadlineExceeded} {
		virtualtime.Test(t, func(t *testing.T) {
			ca, err := fleet.NewAuthority("test", time.Now(), time.Hour)
			if err != nil {
				t.Fatal(err)
			}
			ns1, directorErr := ca.Issue(fleet.Request{Role: fleet.RoleDirector, Name: "ns1"}, time.Now())
			operator, operatorErr := ca.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now())
			if err := errors.Join(directorErr, operatorErr); err != nil {
				t.Fatal(err)
			}
			runBehindNAT(t, ns1)
			conn, err := Transport(operator, fleet.NewRoots(ca), fleet.RoleDirector, name).DialTLSContext(t.Context(), "tcp", "192.0.2.10:7946")
			if !errors.Is(err, want) {
				t.Errorf("calling %s: got %v, want %v", name, err, want)
			}
			if err == nil {
				_ = conn.Close()
			}
		})
	}
}

// runBehindNAT lets a member accept one connection on the loopback interface. All other addresses are silent.
func runBehindNAT(t *testing.T, member *fleet.Identity) {
	var network memnet.Network
	l := network.Listen()
	t.Cleanup(func() { _ = l.Close() })
	serve := func(c net.Conn) {
		_, _ = io.Copy(io.Discard, tls.Server(c, &tls.Config{Certificates: []tls.Certificate{member.TLS()}}))
	}
	go func() {
		if c, err := l.Accept(); err == nil {
			Split(serve, nil, nil)(c)
		}
	}()
	hostnet.Dialer = func(d *net.Dialer) hostnet.DialFunc {
		return func(ctx context.Context, _, address string) (net.Conn, error) {
			if address == "127.0.0.1:7946" {
				return network.Dial(ctx, "tcp", l.Addr().String())
			}
			wakeup.Sleep(ctx, d.Timeout)
			return nil, os.ErrDeadlineExceeded
		}
	}
}
