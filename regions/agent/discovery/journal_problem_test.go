package discovery_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

func TestRejectedFileIsAProblemUntilCorrectedOrRemoved(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		path, log := filepath.Join(t.TempDir(), "pods.yaml"), diagnostics.Attach(nil, "")
		source, err := discovery.NewFile(discovery.FileOptions{Path: path, Decode: func(_ string, text []byte) ([]core.Pod, error) {
			if string(text) == "valid" {
				return nil, nil
			}
			return nil, errors.New(string(text))
		}})
		if err != nil {
			t.Fatal(err)
		}
		source.Report(log, discovery.NewMetrics(nil))
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = source.Run(ctx, func([]core.Pod) {}) }()
		for _, text := range []string{"line 3", "line 4", "valid", "line 5"} {
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			<-time.After(2 * time.Second)
			synctest.Wait()
			got := "valid"
			for _, p := range diagnostics.Of(log).Problems {
				got = p.Cause
			}
			if got != text {
				t.Errorf("the cause is %q, want %q", got, text)
			}
		}
		stop()
		synctest.Wait()
		if left := diagnostics.Of(log).Problems; left != nil {
			t.Errorf("a removed source leaves %+v", left)
		}
	})
}
