package node

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/peaks"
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
