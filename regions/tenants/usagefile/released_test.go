package usagefile

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

func TestReleasedFilesOpen(t *testing.T) {
	releases, err := os.ReadDir("testdata/released")
	must(t, err)
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			dir := t.TempDir()
			must(t, os.CopyFS(dir, os.DirFS(filepath.Join("testdata/released", release.Name()))))
			f := open(t, dir, 2)
			want := []usage.Row{{
				Day: "2024-01-01", Key: "key", Model: "llama", Region: "eu",
				Requests: 2, Input: 200, Cached: 40, Output: 14, Estimated: 214,
			}}
			if got := rows(t, f); !slices.Equal(got, want) {
				t.Errorf("totals = %+v, want %+v", got, want)
			}

			in, err := os.Open(f.opts.Path)
			must(t, err)
			defer in.Close()
			var records []usage.Record
			_, _, err = usage.ReadRecords(in, func(r *usage.Record) {
				r.Run, r.Seq = "", 0 // assigned by the file; without them the totals would count a record twice
				records = append(records, *r)
			})
			must(t, err)
			if want := []usage.Record{releasedRecord, releasedSpill}; !slices.Equal(records, want) {
				t.Errorf("records = %+v, want %+v", records, want)
			}
		})
	}
}
