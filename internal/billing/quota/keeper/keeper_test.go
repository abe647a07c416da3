package keeper

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

func open(path string) (*Keeper, *strings.Builder) {
	log := &strings.Builder{}
	return New(Options{Name: "a", Path: path, Now: time.Now, Logger: slog.New(slog.NewTextHandler(log, nil)), Registry: prometheus.NewRegistry()}), log
}

// spend uses tokens out of a daily limit of 100, and reports whether the request was admitted.
func spend(k *Keeper, tokens int64) bool {
	g, _ := k.Ledger.Admit(time.Now(), "k", quota.Limits{TokensPerDay: 100}, quota.Size{Choices: 1})
	if g != nil {
		g.Use(time.Now(), tokens)
		g.End(time.Now())
	}
	return g != nil
}

func TestCountsSurviveRestart(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "counts")
		k, _ := open(path)
		ctx, stop := context.WithCancel(t.Context())
		go func() { _ = k.Run(ctx) }()
		<-time.After(time.Minute)
		if _, err := os.Stat(path); err == nil {
			t.Error("a file was created with nothing to save")
		}
		spend(k, 60)
		<-time.After(saveEvery)
		synctest.Wait()
		if crashed, _ := open(path); !spend(crashed, 40) || spend(crashed, 1) {
			t.Error("after a crash, the key did not have 40 tokens left")
		}
		spend(k, 40)
		stop()
		synctest.Wait()
		if stopped, log := open(path); spend(stopped, 1) || log.Len() > 0 {
			t.Errorf("after a shutdown, the key had tokens left; log: %s", log)
		}
	})
}

func TestUnusableFilesAreKept(t *testing.T) {
	good := encode([]quota.Entry{{Key: 1, Source: 2, Day: 3, DayTokens: 4}})
	flipped := bytes.Clone(good)
	flipped[len(header)] ^= 1
	for name, tt := range map[string]struct {
		data   []byte
		keptAs string
	}{
		"empty":        {nil, ".refused"},
		"truncated":    {good[:len(good)-1], ".refused"},
		"corrupt":      {flipped, ".refused"},
		"out of range": {encode([]quota.Entry{{DayTokens: -1}}), ".refused"},
		"another file": {[]byte("keys: []\n"), ""},
		"newer format": {[]byte("rhumb-limits 2\n"), ""},
	} {
		path := filepath.Join(t.TempDir(), "counts")
		if err := os.WriteFile(path, tt.data, 0o600); err != nil {
			t.Fatal(err)
		}
		k, log := open(path)
		spend(k, 1)
		ctx, stop := context.WithCancel(t.Context())
		stop()
		_ = k.Run(ctx)
		if kept, err := os.ReadFile(path + tt.keptAs); err != nil || !bytes.Equal(kept, tt.data) || !strings.Contains(log.String(), path) {
			t.Errorf("%s: kept %q, %v; log: %s", name, kept, err, log)
		}
	}
}

func TestHungDiskDoesNotBlockShutdown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "counts")
	k, _ := open(path)
	regionstest.HangWrites(t, &k.disk, path+".new")
	spend(k, 100)
	ctx, stop := context.WithCancel(t.Context())
	stop()
	_ = k.Run(ctx)
	if failed := testutil.ToFloat64(k.failed); failed == 0 || spend(k, 1) {
		t.Errorf("%v saves failed; want a failure, and the limit to still apply", failed)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(encode([]quota.Entry{{Key: 1, Source: 2, Day: 3, DayTokens: 4}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if entries, err := decode(data); err == nil && !bytes.Equal(encode(entries), data) {
			t.Errorf("%q does not encode to itself", data)
		}
	})
}
