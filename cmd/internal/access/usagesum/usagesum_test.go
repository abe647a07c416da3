package usagesum

import (
	"compress/gzip"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// records returns one record for each of the given days of March. Those of a run are numbered like their days.
func records(run string, days ...int) (lines string) {
	for _, day := range days {
		lines += fmt.Sprintf(`{"time":"2026-03-%02dT12:00:00Z","request_id":"same","pod":"p","outcome":"served","run":%q,"seq":%d}`+"\n", day, run, day)
	}
	return lines
}

func gzipped(text string) string {
	var out strings.Builder
	w := gzip.NewWriter(&out)
	_, _ = w.Write([]byte(text))
	_ = w.Close()
	return out.String()
}

func TestFilesAreWholeOrSayWhatTheyLack(t *testing.T) {
	type files = map[string]string
	const saved = `{"format":1,"through":1,"ledger":"L","rows":[{"day":"2026-03-01","requests":5}]}`
	withTotals := files{"usage.jsonl": records("", 2), "usage.jsonl.totals": saved}
	for name, c := range map[string]struct {
		files     files
		args      string
		firstDay  int
		requests  int64
		complaint string
	}{
		"archived copy":      {files{"usage.jsonl": records("a", 3), "usage-00000001.jsonl": records("a", 1, 2), "old/usage-00000001.jsonl.gz": gzipped(records("a", 1, 2))}, ".", 1, 3, ""},
		"copy without runs":  {files{"a.jsonl": records("", 1, 2), "b.jsonl": "\ufeff" + records("", 2, 3, 3)}, ". a.jsonl", 1, 3, ""},
		"two agents":         {files{"eu/usage.jsonl": records("a", 1, 2), "us/usage.jsonl": records("b", 3, 1, 2, 1)}, ".", 1, 5, ""},
		"other files":        {files{"usage.jsonl": records("a", 1), "changes.jsonl": "{}\n", "keys.yaml": "keys:"}, ".", 1, 1, ""},
		"start deleted":      {files{"usage.jsonl": records("a", 3, 4)}, ".", 1, 2, "2 records are missing before that of 2026-03-03"},
		"gap before window":  {files{"usage.jsonl": records("a", 4), "usage-00000007.jsonl": records("a", 3)}, ".", 4, 1, ""},
		"lines deleted":      {files{"usage.jsonl": records("a", 1, 5)}, ".", 3, 1, "3 records are missing"},
		"rotated deleted":    {files{"usage.jsonl": records("", 4), "usage-00000003.jsonl": records("", 3)}, ".", 1, 2, "before usage-00000003.jsonl: 2"},
		"current left out":   {files{"usage-00000001.jsonl": records("a", 1)}, ".", 1, 1, "the files after usage-00000001.jsonl are missing"},
		"totals have more":   {withTotals, "usage.jsonl", 1, 1, "run rhumb usage usage.jsonl.totals"},
		"totals":             {withTotals, "usage.jsonl.totals usage.jsonl.totals", 1, 6, ""},
		"totals and records": {withTotals, "usage.jsonl usage.jsonl.totals", 1, 0, "only one kind"},
		"cut off":            {files{"usage.jsonl.gz": gzipped(records("a", 1))[:40]}, ".", 1, 0, "cut off or damaged"},
		"other compression":  {files{"usage.jsonl.bz2": "BZh9"}, ".", 1, 0, "compressed with gzip"},
		"emptied totals":     {files{"usage.jsonl.totals.d/.keep": ""}, "usage.jsonl.totals.d", 1, 0, "no totals"},
		"empty file":         {files{"usage.jsonl": "", "usage.jsonl.totals.d/.keep": ""}, ".", 1, 0, "no records"},
		"just rotated":       {files{"usage.jsonl": "", "usage-00000001.jsonl": records("a", 1)}, ".", 2, 0, ""},
		"empty directory":    {nil, ".", 1, 0, "has no *.jsonl"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for path, text := range c.files {
				_ = os.MkdirAll(filepath.Dir(path), 0o700)
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			q := usage.Query{Since: fmt.Sprintf("2026-03-%02d", c.firstDay), Until: "2026-03-31"}
			report, err := Report(q, strings.Fields(c.args), func() time.Time { return time.Date(2026, 4, 1, 0, 0, 0, 0, time.UTC) })
			got, said := append(report.Rows, usage.Row{})[0].Requests, strings.Join(report.Warnings, "\n")
			if err != nil {
				said = err.Error()
			}
			if got != c.requests || !strings.Contains(said, c.complaint) || (said == "") != (c.complaint == "") {
				t.Errorf("got %d requests and %q, want %d and %q", got, said, c.requests, c.complaint)
			}
		})
	}
}
