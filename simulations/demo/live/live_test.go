package live

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
)

func TestMain(m *testing.M) {
	if os.Getenv(asDig) != "" {
		if err := dig(os.Stdout, os.Args[1:]); err != nil {
			_, _ = os.Stderr.WriteString(err.Error() + "\n")
			os.Exit(9) // as dig does when no server answers
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(m)
}

// TestTour runs the smoke test of the multi-process demo.
func TestTour(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w, err := newAnywhere(t.Context(), Options{Bin: rhumbtest.Binary(t), Dir: t.TempDir(), noHoldDown: true})
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err = w.Check(t.Context(), &out)
	t.Log("\n" + out.String())
	if err != nil {
		t.Error(err)
	}
	if err := w.End(t.Context()); err != nil {
		t.Error(err)
	}
	for _, p := range w.all() {
		if strings.Contains(p.LastWords(), "panic") {
			t.Errorf("%s: %s", p.Name, p.LastWords())
		}
	}
}

// TestUnexpectedExit checks that an unexpected process exit is reported.
func TestUnexpectedExit(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	w, err := newAnywhere(t.Context(), Options{Bin: rhumbtest.Binary(t), Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	if err := exec.CommandContext(t.Context(), "kill", "-9", strconv.Itoa(w.agents[0].PID())).Run(); err != nil {
		t.Fatal(err)
	}
	if exit := <-w.cluster.Exits(); !strings.Contains(exit.Error(), "us-east exited unexpectedly (signal: killed)") {
		t.Errorf("got %v", exit)
	}
	if err := w.End(t.Context()); err != nil {
		t.Error(err)
	}
}
