package node

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
)

func TestUnreadablePeaksAreKept(t *testing.T) {
	const later = `{"format": 2}`
	n := &Node{log: slog.New(slog.DiscardHandler), opts: Options{StateFile: filepath.Join(t.TempDir(), "state")}}
	file := n.opts.StateFile + peaks.Suffix
	if err := os.WriteFile(file, []byte(later), 0o600); err != nil {
		t.Fatal(err)
	}
	n.restorePeaks()
	n.savePeaks()
	if kept, err := os.ReadFile(file + ".damaged-1"); string(kept) != later {
		t.Errorf("got %q, error %v", kept, err)
	}
}

// The director samples the fleet as it starts, before it has heard of any region.
func TestPeaksListPodsThatAreNewerThanTheLastSample(t *testing.T) {
	t.Parallel()
	_, d, _, _ := twoRegions(t)
	const book = `{"format": 1, "seconds": {}, "models": {"llama": {"used": %[1]q, "regions": {},
		"days": [{"time": %[1]q, "requests_per_second": 3, "prompt": {"mean": 20}, "answer": {"mean": 50}}]}}}`
	if err := d.peaks.book.Restore(fmt.Appendf(nil, book, time.Now().Format(time.RFC3339))); err != nil {
		t.Fatal(err)
	}
	_, body := get(t, d.adminURL()+"/api/v1/peaks")
	if report := decode[peaks.Report]([]byte(body)); len(report.Models) != 1 || len(report.Models[0].Pools) != 2 {
		t.Errorf("got %s, want the pods of llama in both regions", body)
	}
}
