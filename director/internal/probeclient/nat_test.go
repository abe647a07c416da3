package probeclient

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/testutil/memnet"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestOwnRegionBehindNAT(t *testing.T) {
	nat := hairpin.NAT{Public: netip.MustParseAddr("192.0.2.10"), Local: netip.MustParseAddr("127.0.0.1")}
	const breaksAfter = 30 // seconds, after which the public address is silent
	for name, c := range map[string]struct {
		publicStatus int // 0 for silence
		passes       int // of 60 probes
	}{
		"no reflection":           {0, 60},
		"the firewall's own page": {http.StatusNotFound, 60},
		"reflection":              {http.StatusOK, breaksAfter},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			var network memnet.Network
			local, public := respondWith(t, &network, http.StatusOK), respondWith(t, &network, c.publicStatus)
			began := time.Now()
			client := New(func(ctx context.Context, _, address string) (net.Conn, error) {
				switch {
				case address == "127.0.0.1:80":
					return network.Dial(ctx, "tcp", local)
				case c.publicStatus != 0 && time.Since(began) < breaksAfter*time.Second:
					return network.Dial(ctx, "tcp", public)
				}
				<-ctx.Done()
				return nil, ctx.Err()
			}, nil)
			client.SetNAT(nat)
			go func() { _ = client.Run(t.Context()) }()
			passes := 0
			for range 60 {
				if client.Check(t.Context(), core.Endpoint{Scheme: "http", Host: "us.test", Port: 80}, nat.Public).Status == http.StatusOK {
					passes++
				}
				<-time.After(time.Second)
			}
			if passes != c.passes {
				t.Errorf("%s: %d probes passed, want %d", name, passes, c.passes)
			}
		})
	}
}

// respondWith starts a server without keep-alive, and returns its address.
func respondWith(t *testing.T, network *memnet.Network, status int) string {
	l := network.Listen()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) })}
	server.SetKeepAlivesEnabled(false)
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { _ = server.Close() })
	return l.Addr().String()
}
