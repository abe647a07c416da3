package background

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestRun checks that requests come from the listed countries, and that Run ends the requests that hang.
func TestRun(t *testing.T) {
	earth, err := geo.Default()
	if err != nil {
		t.Fatal(err)
	}
	networks := earth.Samples(func(core.CellID) int { return 1 }, 0)
	for _, country := range countries {
		if len(networks[country]) == 0 {
			t.Fatalf("the built-in map has no network in %s", country)
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	at, clients := layout.Random(), make(chan string, 1)
	for d := range layout.Directors {
		l, err := net.Listen("tcp", at.Redirect(d).String())
		if err != nil {
			t.Fatal(err)
		}
		server := &httptest.Server{Listener: l, Config: &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			select {
			case clients <- r.Header.Get("X-Forwarded-For"):
			default:
			}
			stop()
			<-t.Context().Done()
		})}}
		server.Start()
		t.Cleanup(server.Close)
	}
	if err := Run(ctx, at, nil); err != nil {
		t.Fatal(err)
	}
	if cell := earth.Cell(netip.MustParseAddr(<-clients)); !slices.Contains(countries, cell) {
		t.Errorf("a request came from %s", cell)
	}
}
