package home

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

func TestUsageFilesKeepTheirNumbersUnderAnotherName(t *testing.T) {
	for file, want := range map[string]map[string]string{
		"a.log": {
			"usage.jsonl": "a.log", "usage.jsonl.totals": "a.log.totals", "usage-00000002.jsonl.gz": "a-00000002.log.gz",
			"usage.jsonl.totals.d/index.json": "a.log.totals.d/index.json",
		},
		"a":           {"usage.jsonl": "a", "usage.jsonl.totals": "a.totals", "usage-00000001.jsonl": "a-00000001"},
		"usage.jsonl": {"usage-old.jsonl": "usage-old.jsonl", "usage.jsonl.1": "usage.jsonl.1"},
	} {
		dir := t.TempDir()
		stored := fstest.MapFS{"a-2.log": {}, "ab.log": {}, "a.yaml": {}, file + ".limits": {}, file + ".totals.new": {}, file + ".totals.d/x.new": {}}
		for _, name := range want {
			stored[name] = &fstest.MapFile{}
		}
		if err := os.CopyFS(dir, stored); err != nil {
			t.Fatal(err)
		}
		got := map[string]string{}
		for _, f := range usageFiles(UsageName, filepath.Join(dir, file)) {
			parts, err := f.Parts()
			if err != nil {
				t.Fatal(err)
			}
			for name, part := range parts {
				got[name] = strings.TrimPrefix(part, dir+"/")
				if back, ok := f.PathOf(name); !ok || back != part {
					t.Errorf("%s is saved as %s, and restored to %s", part, name, back)
				}
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", file, got, want)
		}
	}
}

func TestRecordOutlastsTheClaimAndFollowsItsDirectory(t *testing.T) {
	top := t.TempDir()
	g := ServeIn(filepath.Join(top, "old"))
	g.Keys, g.Admin = filepath.Join(top, "older.yaml"), "127.0.0.1:8488"
	for range 2 {
		release, err := g.Claim()
		if err != nil {
			t.Fatal(err)
		}
		if starting := InDir(Serve, g.Dir); starting.Kind != Running || starting.Admin != "" {
			t.Errorf("before the announcement: %#v", starting)
		}
		if _, err := g.Claim(); !errors.Is(err, ErrClaimed) {
			t.Errorf("a second claim: %v", err)
		}
		if err := g.Announce(); err != nil {
			t.Fatal(err)
		}
		release()
	}
	want := ServeIn(filepath.Join(top, "new"))
	want.Keys = g.Keys
	if err := os.Rename(g.Dir, want.Dir); err != nil {
		t.Fatal(err)
	}
	if got := InDir(Serve, want.Dir); got.Kind != Stopped || got.Gateway != want {
		t.Errorf("got %#v, want %#v", got, want)
	}
}
