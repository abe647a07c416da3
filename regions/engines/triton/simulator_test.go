package triton_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
)

// TestLifeOfAPod follows a simulated Triton from its loading to its crash.
func TestLifeOfAPod(t *testing.T) {
	o := tritontest.DefaultOptions()
	unloaded := tritontest.DefaultModel("mistral")
	unloaded.Unloaded = true
	o.Models = []tritontest.Model{tritontest.DefaultModel("llama"), unloaded}
	pod := tritontest.New(o)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pod.Close)
	at := netip.MustParseAddrPort(pod.Addr())
	c := triton.New(triton.DefaultOptions())
	// sees waits for a probe result, since loading and shutdown take a moment.
	sees := func(model core.ModelName, want core.ObservationKind, within time.Duration) {
		t.Helper()
		rhumbtest.Eventually(t, patience, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			got, _, _ := c.ModelReady(ctx, at, model)
			return got == want
		}, string(model)+" to be seen "+want.String())
	}
	sees("llama", core.SawReady, patience)
	sees("mistral", core.SawNotReady, patience)
	sees("stranger", core.SawNotReady, patience)
	if got, _, err := c.ServerReady(t.Context(), at); got != core.SawReady {
		t.Errorf("server: %v, %v", got, err)
	}
	wantIndex(t, c, at)

	pod.NotReady("llama", true)
	sees("llama", core.SawNotReady, patience)
	pod.NotReady("llama", false)
	pod.Exiting(true)
	sees("llama", core.SawNotReady, patience)
	pod.Exiting(false)
	pod.Hang(true)
	sees("llama", core.SawTimeout, 30*time.Millisecond)
	pod.Hang(false)
	sees("llama", core.SawReady, patience)

	drain(t, pod, at, func() { sees("llama", core.SawClosed, patience) })
	sees("llama", core.SawRefused, patience)
	if err := pod.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	sees("llama", core.SawReady, patience)
	pod.Crash()
	sees("llama", core.SawRefused, patience)
}

func wantIndex(t *testing.T, c *triton.Client, at netip.AddrPort) {
	t.Helper()
	entries, err := c.Index(t.Context(), at)
	if err != nil {
		t.Fatal(err)
	}
	ready := map[core.ModelName]bool{}
	for _, e := range entries {
		ready[e.Name] = e.State == triton.StateReady
	}
	if len(ready) != 2 || !ready["llama"] || ready["mistral"] {
		t.Errorf("index %v", entries)
	}
}

// drain shuts the pod down while a connection holds it open, and looks at it
// meanwhile.
func drain(t *testing.T, pod *tritontest.Pod, at netip.AddrPort, look func()) {
	t.Helper()
	idle, err := new(net.Dialer).DialContext(t.Context(), "tcp", at.String())
	if err != nil {
		t.Fatal(err)
	}
	ready := func() {
		t.Helper()
		if _, err := io.WriteString(idle, "GET /v2/models/llama/ready HTTP/1.1\r\nHost: pod\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		resp, err := http.ReadResponse(bufio.NewReader(idle), nil)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("on the kept connection: %s", resp.Status)
		}
	}
	ready()
	ended := make(chan error, 1)
	go func() { ended <- pod.Shutdown(context.WithoutCancel(t.Context())) }()
	look()
	ready() // a kept connection knows nothing of the drain
	if err := idle.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil && !errors.Is(err, tritontest.ErrExitTimeout) {
		t.Fatal(err)
	}
}
