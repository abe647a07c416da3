package backup

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func TestRestoreReplacesOnlyEmptyUsage(t *testing.T) {
	const totals = home.UsageName + ".totals"
	const record = `{"time":"2026-01-02T03:04:05Z","outcome":`
	const refused = record + `"refused"}` + "\n"
	for name, c := range map[string]struct {
		file, text string
		kept       bool
	}{
		"a request was refused":     {home.UsageName, refused, false},
		"another was served":        {home.UsageName, record + `"served"}` + "\n" + refused, true},
		"records were lost":         {home.UsageName, record + `"refused","lost":1}`, true},
		"nothing was served":        {totals, `{"format":1,"ledger":"a","rows":[]}`, false},
		"the records were archived": {totals, `{"format":1,"through":2,"ledger":"a","rows":[{"requests":1}]}`, true},
		"the totals are damaged":    {totals, `{"format":1,`, true},
		"records are compressed":    {"usage-00000001.jsonl.gz", "records", true},
	} {
		t.Run(name, func(t *testing.T) {
			to, saved := home.InDir(home.Serve, t.TempDir()), fstest.MapFS{}
			own := map[string]string{home.UsageName: "", home.LimitsName: "counts", c.file: c.text}
			for file, text := range own {
				saved[State+"/"+file] = &fstest.MapFile{Data: []byte("saved"), Mode: 0o600}
				if err := os.WriteFile(filepath.Join(to.Dir, file), []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			if err := (&Restore{saved: saved, state: State}).Gateway(to); err != nil {
				t.Fatal(err)
			}
			for file, text := range own {
				if got, err := os.ReadFile(filepath.Join(to.Dir, file)); err != nil || (string(got) == text) != c.kept {
					t.Errorf("%s holds %q: %v", file, got, err)
				}
			}
		})
	}
}

func TestBackupHoldsExtraFilesButNoEarlierBackup(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv(home.Variable, "state")
	if err := os.CopyFS("fleet", fstest.MapFS{"notes.zip": {Data: []byte("the operator's")}}); err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"fleet/monday", "fleet/tuesday.zip", "fleet/tuesday.zip"} {
		saved, err := Save(home.InFleet("fleet"), file)
		if err != nil || !slices.Equal(saved.Contents, []string{"fleet/notes.zip"}) {
			t.Errorf("%s holds %q: %v", file, saved.Contents, err)
		}
	}
}

// A backup of release 0.4.0 does not name its machine.
func TestUsageWithoutAnOriginReturnsToItsRegion(t *testing.T) {
	saved := fstest.MapFS{
		"state/member/usage.jsonl":           {Data: []byte(`{"time":"2026-01-02T03:04:05Z","outcome":"served","region":"us"}` + "\n")},
		"state/member/usage.jsonl.totals":    {},
		"state/member/usage-00000001.jsonl":  {},
		"state/member/director.state.limits": {},
	}
	for invited, want := range map[string]bool{"us": true, "eu us": true, "eu": false, "": false} {
		t.Chdir(t.TempDir())
		t.Setenv(home.Variable, "state")
		r, err := NewRestore(saved)
		if err == nil {
			err = r.MemberUsage("fleet", []string{"eu", "us"}, strings.Fields(invited))
		}
		if err != nil || (len(r.Warnings) == 0) != (invited == "us") {
			t.Fatalf("inviting %q: %v, %+v", invited, err, r)
		}
		for file := range saved {
			if home.IsFile(file) != want {
				t.Errorf("inviting %q: %s restored: %t", invited, file, !want)
			}
		}
	}
}
