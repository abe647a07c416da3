package fleetstore

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestStalledMembersCostOneTimeoutAndAreNamed(t *testing.T) {
	dialer := hostnet.Dialer
	t.Cleanup(func() { hostnet.Dialer = dialer })
	virtualtime.Test(t, func(t *testing.T) {
		hostnet.Dialer = func(*net.Dialer) hostnet.DialFunc {
			return func(context.Context, string, string) (net.Conn, error) {
				<-t.Context().Done()
				return nil, net.ErrClosed
			}
		}
		const at = "192.0.2.1:7946"
		members := []scaffold.Contact{
			{Role: fleet.RoleDirector, Name: "ns1", Gossip: at}, {Role: fleet.RoleRegion, Name: "eu", Gossip: at}, {Role: fleet.RoleRegion, Name: "us"},
		}
		start := time.Now()
		_, err := new(Store).RevokeThrough(t.Context(), members, nil, "alice")
		if took := time.Since(start); err == nil || took != probeTimeout {
			t.Fatalf("after %v: %v", took, err)
		}
		for _, want := range []string{"not revoked", "ns1: ", "eu: ", "us: its address is not known"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("want %q in: %v", want, err)
			}
		}
	})
}
