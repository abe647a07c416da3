package discovery

import (
	"context"
	"errors"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestParseURLRejects(t *testing.T) {
	for _, raw := range []string{
		"", "host:80", "ftp://host", "http://", "http://u:1/secret@host", "http://u:1#secret@host", "http://u:secret@host:0", "http://host?key=secret", "http://host/a/../v1", "http://host//v1", "http://host/a%20b", "http://host/v1/chat/completions",
		"http://host:0", "http://host:65536",
	} {
		if _, err := ParseURL(raw); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: error %v", raw, err)
		}
	}
}

func TestSemicolonsBetweenURLsGetAHint(t *testing.T) {
	if _, err := ParseURL("http://a:1;http://b:1"); err == nil || !strings.Contains(err.Error(), "commas") {
		t.Errorf("got %v", err)
	}
}

func TestURLPrefersTheListeningAddress(t *testing.T) {
	server := httptest.NewServer(nil)
	defer server.Close()
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	pod, err := ParseURL(strings.Replace(server.URL, "http://127.0.0.1", "https://pod.test", 1) + "/v1/")
	if err != nil {
		t.Fatal(err)
	}
	s := NewPod(pod)
	s.(*Static).lookup = func(context.Context, string, string) ([]netip.Addr, error) {
		return []netip.Addr{at.Addr().Next(), at.Addr()}, nil
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_ = s.Run(ctx, func(pods []core.Pod) {
		cancel()
		if p := pods[0]; Validate(pods) != nil || p.HTTP != at || !p.TLS || p.Host != "pod.test" {
			t.Errorf("got %+v", pods)
		}
	})
}

func TestResetKeepsPodsUntilAllSourcesReport(t *testing.T) {
	u := NewUnion(1, slog.New(slog.DiscardHandler), NewMetrics(nil))
	u.Set(0, []core.Pod{{ID: "old", OpenAI: netip.MustParseAddrPort("192.0.2.1:80")}})
	u.Reset(2)
	if u.Set(0, []core.Pod{{ID: "new", OpenAI: netip.MustParseAddrPort("192.0.2.2:80")}}); len(u.Pods()) != 2 {
		t.Errorf("after one source: %v", u.Pods())
	}
	if u.Set(1, nil); len(u.Pods()) != 1 || u.Pods()[0].ID != "new" {
		t.Errorf("after both sources: %v", u.Pods())
	}
}

func TestUnresolvedNameIsLeftOut(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		pod, _ := ParseURL("http://pod.test")
		s := NewPod(pod).(*Static)
		var known atomic.Bool
		s.lookup = func(context.Context, string, string) ([]netip.Addr, error) {
			if known.Load() {
				return []netip.Addr{netip.MustParseAddr("192.0.2.1")}, nil
			}
			return nil, errors.New("no such host")
		}
		go func() { _ = s.Run(t.Context(), func([]core.Pod) {}) }()
		synctest.Wait()
		if got := s.LeftOut(); got["pod.test:80"] != "no such host" {
			t.Errorf("left out: %v", got)
		}
		known.Store(true)
		<-time.After(2 * retryDelay)
		if got := s.LeftOut(); len(got) > 0 {
			t.Errorf("still left out: %v", got)
		}
	})
}

func TestSleepingPodKeepsAnAddressThatHasWorked(t *testing.T) {
	server := httptest.NewServer(nil)
	defer server.Close()
	at := netip.MustParseAddrPort(server.Listener.Addr().String())
	closed := at.Addr().Next()
	r := &hostResolver{letsSleep: true, lookup: func(context.Context, string, string) ([]netip.Addr, error) {
		return []netip.Addr{closed, at.Addr()}, nil
	}}
	for accepted, want := range map[bool]netip.Addr{true: closed, false: at.Addr()} {
		if got, err := r.resolve(t.Context(), target{"pod.test", at.Port()}, choice{closed, accepted}); err != nil || got.addr != want {
			t.Errorf("accepted %v: got %v, %v; want %v", accepted, got, err, want)
		}
	}
}
