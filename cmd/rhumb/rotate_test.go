package main

import (
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/gossip/ring"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
)

// mountedDirector serves the gossip API of a director that never writes its key file, "mounted.key", and
// rereads it before each request. It returns the director and a function that runs rhumb gossip key rotate.
func mountedDirector(t *testing.T, f *configtest.Files, readOnly bool) (*gossip.Node, func(args ...string) (int, string)) {
	t.Helper()
	f.Director("ns1", "ns1")
	mounted := f.Write("mounted.key", configtest.Secret("gossip.key"))
	read := func() (keys [][]byte) {
		all, err := config.ReadRing(mounted)
		if err != nil {
			t.Error(err)
		}
		for _, s := range all {
			keys = append(keys, s[:])
		}
		return keys
	}
	o := gossip.DefaultOptions()
	o.Name, o.Bind, o.Keys, o.KeysReadOnly = "ns1", netip.MustParseAddrPort("127.0.0.1:0"), read(), readOnly
	var err error
	if o.Roots, err = fleet.LoadRoots(f.Path("fleet.pem")); err != nil {
		t.Fatal(err)
	}
	if o.Identity, err = fleet.LoadIdentity(f.Path("ns1.pem"), f.Path("ns1.key"), o.Roots, f.Now); err != nil {
		t.Fatal(err)
	}
	n, err := gossip.New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Kill)
	mux := admin.NewMux(prometheus.NewRegistry(), nil, slog.New(slog.DiscardHandler))
	operator.Mount(mux, n)
	var loaded [][]byte
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if keys := read(); !slices.EqualFunc(keys, loaded, slices.Equal) {
			loaded = keys
			if err := n.SetKeys(keys); err != nil {
				t.Error(err)
			}
		}
		mux.ServeHTTP(w, r)
	}))
	t.Cleanup(s.Close)
	return n, func(args ...string) (int, string) {
		code, _, stderr := rhumb(t, append([]string{"gossip", "key", "rotate", "--wait", "0s", "--admin", strings.TrimPrefix(s.URL, "http://")}, args...)...)
		return code, stderr
	}
}

func TestRotateLeavesReadOnlyFleetUnchanged(t *testing.T) {
	for reported, want := range map[bool]string{true: "nothing was changed", false: "have not saved the new key: ns1"} {
		n, rotate := mountedDirector(t, configtest.New(t, time.Now()), reported)
		before := n.Keyrings()[0].Held
		if code, stderr := rotate(); code != exitFailed || !strings.Contains(stderr, want) || !slices.Equal(n.Keyrings()[0].Held, before) {
			t.Errorf("read-only reported = %v: exit %d, %s; keys %v, want %v", reported, code, stderr, n.Keyrings()[0].Held, before)
		}
	}
}

// A rotation through the key file is interrupted before each delivery, and a rerun finishes it with the
// same new key.
func TestRotateThroughKeyFile(t *testing.T) {
	for _, failsAt := range []string{"1", "2", "3"} {
		f := configtest.New(t, time.Now())
		n, rotate := mountedDirector(t, f, true)
		t.Chdir(f.Dir)
		if code, stderr := rotate("--key-file", "pepper"); code != exitUsage || !strings.Contains(stderr, "lacks the key") {
			t.Errorf("with another fleet's file: exit %d, %s", code, stderr)
		}
		const deliver = "cp gossip.key mounted.key"
		code, stderr := rotate("--key-file", "gossip.key", "--apply", "echo >> runs; [ $(wc -l < runs) -lt "+failsAt+" ] && "+deliver)
		next, err := config.ReadRing("gossip.key.next")
		if code != exitFailed || !strings.Contains(stderr, "run the command again") || err != nil {
			t.Fatalf("failure at step %s: exit %d, %s, %v", failsAt, code, stderr, err)
		}
		if code, stderr := rotate("--key-file", "gossip.key", "--apply", deliver); code != exitOK {
			t.Fatalf("rerun after step %s: exit %d, %s", failsAt, code, stderr)
		}
		want := []ring.ID{next[0].ID()}
		if got := n.Keyrings()[0]; !slices.Equal(got.Held, want) || !slices.Equal(got.Kept, want) {
			t.Errorf("after step %s: got %+v, want only %v", failsAt, got, want)
		}
		if _, err := os.Stat("gossip.key.next"); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("gossip.key.next remains: %v", err)
		}
	}
}
