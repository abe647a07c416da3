package discovery

import (
	"context"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
)

func TestNewURLRejects(t *testing.T) {
	for _, raw := range []string{
		"", "host:80", "ftp://host", "http://", "http://u:secret@host", "http://host?key=secret", "http://host/a/../v1", "http://host//v1", "http://host/a%20b", "http://host/v1/chat/completions",
		"http://host:0", "http://host:65536",
	} {
		if _, err := NewURL(raw); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: error %v", raw, err)
		}
	}
}

func TestURLPrefersTheListeningAddress(t *testing.T) {
	server := httptest.NewServer(nil)
	defer server.Close()
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	s, err := NewURL(strings.Replace(server.URL, "http://127.0.0.1", "https://pod.test", 1) + "/v1/")
	if err != nil {
		t.Fatal(err)
	}
	s.(*Static).lookup = func(context.Context, string, string) ([]netip.Addr, error) {
		return []netip.Addr{at.Addr().Next(), at.Addr()}, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_ = s.Run(ctx, func(pods []regions.Pod) {
		cancel()
		if p := pods[0]; Validate(pods) != nil || p.HTTP != at || !p.TLS || p.Host != "pod.test" {
			t.Errorf("got %+v", pods)
		}
	})
}

func TestResetKeepsPodsUntilAllSourcesReport(t *testing.T) {
	u := NewUnion(1, slog.New(slog.DiscardHandler), NewMetrics(nil))
	u.Set(0, []regions.Pod{{ID: "old", OpenAI: netip.MustParseAddrPort("192.0.2.1:80")}})
	u.Reset(2)
	if u.Set(0, []regions.Pod{{ID: "new", OpenAI: netip.MustParseAddrPort("192.0.2.2:80")}}); len(u.Pods()) != 2 {
		t.Errorf("after one source: %v", u.Pods())
	}
	if u.Set(1, nil); len(u.Pods()) != 1 || u.Pods()[0].ID != "new" {
		t.Errorf("after both sources: %v", u.Pods())
	}
}
