package usagefile

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestSharedHoldsRecordsUntilItHasTheFile(t *testing.T) {
	s := &Shared{Options: Options{Path: filepath.Join(t.TempDir(), "usage.jsonl"), MaxSize: 1 << 30, Logger: slog.New(slog.DiscardHandler), Registry: prometheus.NewRegistry()}}
	for _, step := range []func() error{s.Acquire, s.Release, s.Acquire, s.Release} {
		s.Add(&usage.Record{Time: time.Now(), Key: "team", Status: 200})
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	if text, err := os.ReadFile(s.Options.Path); bytes.Count(text, []byte(`"key":"team"`)) != 4 {
		t.Errorf("want 4 records: %s, %v", text, err)
	}
	s.Add(&usage.Record{})
	if err := s.Close(); err == nil || !strings.Contains(err.Error(), "1 request records were lost") {
		t.Errorf("closed with a record that nobody took: %v", err)
	}
}
