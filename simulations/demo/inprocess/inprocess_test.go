package inprocess

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/gossip/gossiptest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(gossiptest.Patient{M: m}) }

// run runs a cluster on a random network until the test ends.
func run(t *testing.T) *World {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	w, err := NewAnywhere(ctx, Options{noHoldDown: true})
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return w
}

// TestTour runs the smoke test of the in-process demo.
func TestTour(t *testing.T) {
	t.Parallel()
	w := run(t)
	var out strings.Builder
	err := w.Check(t.Context(), &out)
	t.Log("\n" + out.String())
	if err != nil {
		t.Error(err)
	}
}

// TestFailoverTimes puts a generous bound on the times that "make failover" measures.
func TestFailoverTimes(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	t.Parallel()
	const bound = 10 * time.Second
	for _, x := range scenarios {
		all, err := x.Run(t.Context())
		if err != nil {
			t.Fatalf("%s: %v", x.Name, err)
		}
		for _, m := range all {
			t.Logf("%s, %s: %v", x.Name, m.By, m.After)
			if m.After > bound {
				t.Errorf("%s, %s: %v, more than %v", x.Name, m.By, m.After, bound)
			}
		}
	}
}

// TestGossipPartitionKeepsRegionInService checks that directors keep a region that is partitioned from
// gossip in service, by probing its status. That no traffic moves in the meantime is
// checked in virtual time, by the gossip-partition drill.
func TestGossipPartitionKeepsRegionInService(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w := run(t)
	if err := w.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	const muted = "eu-west"
	if err := w.Do(t.Context(), Order{Do: "mute", Region: muted}); err != nil {
		t.Fatal(err)
	}
	since := time.Now()
	known := func(what string, is func(*core.Region, director.Verdict) bool) {
		t.Helper()
		for _, d := range w.directors {
			rhumbtest.Eventually(t, client.Patience, func() bool {
				all := d.Regions()
				i := slices.IndexFunc(all, func(r core.Region) bool { return r.ID == muted })
				return i >= 0 && is(&all[i], d.Table().Place(muted).Verdict)
			}, what)
		}
	}
	known("the region is ready after its gossiped status has gone stale", func(r *core.Region, v director.Verdict) bool {
		return r.Heard.After(since.Add(director.StaleAfter)) && v.State == director.Ready && v.Confidence == core.Whole
	})
	if err := w.Crash(muted, 0); err != nil {
		t.Fatal(err)
	}
	known("the pod crash is seen", func(r *core.Region, _ director.Verdict) bool {
		m := r.Model("llama")
		return m != nil && m.Pods.Ready == layout.PodsPerRegion-1
	})
	if err := w.Drain(muted, true); err != nil {
		t.Fatal(err)
	}
	known("the drain is seen", func(_ *core.Region, v director.Verdict) bool { return v.State == director.Draining })
}

func TestControlCommands(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w := run(t)
	if err := w.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	l := w.opts.Layout
	for _, tt := range []struct {
		order Order
		want  string // error substring; empty for success
	}{
		{Order{Do: "crash", Region: "eu-west", Pod: 1}, ""},
		{Order{Do: "crash", Region: "eu-west", Pod: 9}, "must be 0 to 2"},
		{Order{Do: "crash", Region: "mars"}, "must be one of [us-east eu-west ap-northeast]"},
		{Order{Do: "dance", Region: "eu-west"}, "unknown command"},
		{Order{Do: "lose", Region: "eu-west"}, ""},
		{Order{Do: "drain", Region: "eu-west"}, "heal it first"},
		{Order{Do: "heal", Region: "eu-west"}, ""},
		{Order{Do: "drain", Region: "us-east"}, ""},
		{Order{Do: "undrain", Region: "us-east"}, ""},
		{Order{Do: "darken", Region: "us-east"}, ""},
		{Order{Do: "heal", Region: "us-east"}, ""},
		{Order{Do: "weather", Delay: 5 * time.Second}, "0s to 1s"},
		{Order{Do: "weather", Delay: time.Millisecond, Loss: 10}, ""},
	} {
		err := Send(t.Context(), l, tt.order)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v, want %q", tt.order, err, tt.want)
		}
	}
	if err := w.Ready(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestDemoNotRunning(t *testing.T) {
	l := layout.Random()
	l.Port = 39999
	if err := Send(t.Context(), l, Order{Do: "heal", Region: "eu-west"}); err == nil || !strings.Contains(err.Error(), "start one with rhumb demo") {
		t.Errorf("got %v", err)
	}
}

func TestTakenAddressIsNamed(t *testing.T) {
	l := layout.Random()
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", l.Gateway(1).String())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	_, err = New(t.Context(), Options{Layout: l})
	if !errors.Is(err, layout.ErrTaken) || !strings.Contains(err.Error(), l.Gateway(1).String()+" (eu-west gateway)") {
		t.Errorf("got %v", err)
	}
}

// checkAddressesFree fails if any address of the layout is in use.
func checkAddressesFree(t *testing.T, l layout.Layout) {
	t.Helper()
	if err := l.TryAll(t.Context()); err != nil {
		t.Errorf("still running: %v", err)
	}
}

// TestCancelWhileItStarts cancels a cluster before startup and as each region starts.
// Nothing may keep running or start afterwards.
func TestCancelWhileItStarts(t *testing.T) {
	slowtest.SkipShort(t, "it starts many fleets in real time")
	for at := -1; at < len(layout.Places); at++ {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		w, err := NewAnywhere(ctx, Options{})
		if err != nil {
			t.Fatal(err)
		}
		if at < 0 {
			cancel()
		} else {
			s := w.sites[at]
			s.listen = func(ctx context.Context, network, address string) (net.Listener, error) {
				cancel()
				return s.gate.listen(ctx, network, address)
			}
		}
		if err := w.Run(ctx); err != nil {
			t.Errorf("canceled at region %d: %v", at, err)
		}
		checkAddressesFree(t, w.opts.Layout)
		for _, o := range []Order{{Do: "heal", Region: "eu-west"}, {Do: "darken", Region: "eu-west"}, {Do: "drain", Region: "eu-west"}} {
			if err := w.Do(t.Context(), o); !errors.Is(err, errShutDown) {
				t.Errorf("%s after shutdown: %v", o.Do, err)
			}
		}
		checkAddressesFree(t, w.opts.Layout)
	}
}

// TestControlAddressInUse occupies the control address between New and Run.
func TestControlAddressInUse(t *testing.T) {
	w, err := NewAnywhere(t.Context(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	taken, err := new(net.ListenConfig).Listen(t.Context(), "tcp", w.opts.Layout.Control().String())
	if err != nil {
		t.Fatal(err)
	}
	err = w.Run(t.Context())
	if err == nil || !strings.Contains(err.Error(), "listen on the control address") {
		t.Errorf("got %v", err)
	}
	if err := taken.Close(); err != nil {
		t.Error(err)
	}
	checkAddressesFree(t, w.opts.Layout)
}

// TestGatewayExitFailsRun closes a gateway's listener, which must fail the run.
func TestGatewayExitFailsRun(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w, err := NewAnywhere(t.Context(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	s, listeners := w.sites[1], make(chan net.Listener, 1)
	s.listen = func(ctx context.Context, network, address string) (net.Listener, error) {
		l, err := s.gate.listen(ctx, network, address)
		listeners <- l
		return l, err
	}
	ctx, cancel := context.WithTimeout(t.Context(), 6*client.Patience)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- w.Run(ctx) }()
	if err := w.Ready(ctx); err != nil {
		t.Error(err)
	}
	if err := (<-listeners).Close(); err != nil {
		t.Error(err)
	}
	if err := <-done; err == nil || ctx.Err() != nil || !strings.Contains(err.Error(), "region eu-west stopped unexpectedly: gateway on ") {
		t.Errorf("got %v", err)
	}
	checkAddressesFree(t, w.opts.Layout)
}

// TestWelcomeWorks sends the request that the welcome text suggests, and checks that
// X-Forwarded-For is trusted from loopback.
func TestWelcomeWorks(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w := run(t)
	var out strings.Builder
	w.Welcome(&out)
	for _, want := range []string{"+subnet=81.2.69.0/24", "X-Forwarded-For: 81.2.69.1", "--net " + w.opts.Layout.Net.String()} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the welcome lacks %q:\n%s", want, out.String())
		}
	}
	if err := w.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	c := client.New(w.opts.Layout)
	defer c.Close()
	for _, h := range client.Homes {
		g, err := c.Generate(t.Context(), w.opts.Layout.RedirectURL(1), client.Question{Model: "llama", Tokens: 8, From: h}, nil)
		if err != nil || g.Region != h.Nearest {
			t.Errorf("%s: %d events from %s: %v", h.Name, g.Events, g.Region, err)
		}
	}
}
