package live

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
)

var kills = flag.Int("kills", 5, "number of times TestKills kills a director")

// TestKills repeatedly kills a director shortly after a change to its persisted state.
// After each restart the state file must be intact and the director must resolve a model
// name.
func TestKills(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w, err := newAnywhere(t.Context(), Options{Bin: rhumbtest.Binary(t), Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := w.End(t.Context()); err != nil {
			t.Error(err)
		}
	}()
	if err := w.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	var slowest time.Duration
	for k := range *kills {
		w.setDrain(t, k%2 == 0)
		// Spread the kills evenly over the 2 s after the change.
		client.Pause(t.Context(), 2*time.Second*time.Duration(k)/time.Duration(*kills))
		if err := w.directors[0].Kill(); err != nil {
			t.Fatal(err)
		}
		took, err := w.startDirector(t.Context(), "mistral."+layout.Zone)
		if err != nil {
			t.Fatalf("kill %d: %v", k+1, err)
		}
		slowest = max(slowest, took)
		rejected, err := filepath.Glob(w.cluster.Path("ns1.state*refused*"))
		if err != nil || len(rejected) > 0 {
			t.Fatalf("kill %d: state file was rejected: %v, %v", k+1, rejected, err)
		}
	}
	t.Logf("%d kills; the slowest first answer came after %v", *kills, slowest)
	w.checkFullRestart(t)
}

// checkFullRestart kills every process right after a drain is acknowledged. The directors must
// recover the regions and the drain on their own, and keep them when the agents return.
func (w *World) checkFullRestart(t *testing.T) {
	t.Helper()
	const region = "ap-northeast"
	order := []string{"drain", region, "--as", "alice", "--reason", "persistence test", "--admin", w.opts.Layout.Admin(0).String()}
	for _, args := range [][]string{{"keygen", "operator", "alice"}, order} {
		if err := process.Run(t.Context(), w.opts.Dir, w.opts.Bin, args...); err != nil {
			t.Fatal(err)
		}
	}
	var ends []<-chan struct{}
	for _, p := range w.all() {
		ended, err := p.Signal(syscall.SIGKILL, true)
		if err != nil {
			t.Fatal(err)
		}
		ends = append(ends, ended)
	}
	for _, ended := range ends {
		<-ended
	}
	drained := func() error {
		for d := range layout.Directors {
			var have []adminapi.Region
			if err := getJSON(t.Context(), w.opts.Layout.Admin(d), "/api/v1/regions", &have); err != nil {
				return err
			}
			if i := slices.IndexFunc(have, func(s adminapi.Region) bool { return s.ID == region }); len(have) != len(layout.Places) || have[i].State != "draining" {
				return fmt.Errorf("%s reports %+v", layout.DirectorName(d), have)
			}
		}
		return nil
	}
	for _, back := range [][]*process.Process{w.directors, w.all()} {
		for _, p := range back {
			if err := p.Start(); err != nil {
				t.Fatal(err)
			}
		}
		if err := client.Until(t.Context(), drained); err != nil {
			t.Fatalf("after restarting %d processes: %v", len(back), err)
		}
	}
}

// setDrain drains or undrains the victim through its agent's admin API.
func (w *World) setDrain(t *testing.T, on bool) {
	t.Helper()
	body := fmt.Sprintf(`{"draining":%t,"reason":"to change something"}`, on)
	at := "http://" + w.opts.Layout.AgentAdmin(regionIndex(client.Victim)).String() + "/api/v1/drain"
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, at, bytes.NewBufferString(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		t.Fatalf("drain: %s", resp.Status)
	}
}

// newAnywhere is like [New], but ignores o.Layout and picks a free loopback /16 at
// random.
func newAnywhere(ctx context.Context, o Options) (*World, error) {
	const attempts = 20 // out of 254 possible networks
	for attempt := 1; ; attempt++ {
		o.Layout = layout.Random()
		w, err := New(ctx, o)
		if err == nil || attempt == attempts || !errors.Is(err, layout.ErrTaken) {
			return w, err
		}
	}
}
