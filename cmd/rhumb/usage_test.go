package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func runUsage(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	var out, errs strings.Builder
	code = run(t.Context(), append([]string{"usage"}, args...), &out, &errs)
	return out.String(), errs.String(), code
}

func TestUsageFormats(t *testing.T) {
	const report = `{"since":"2026-03-01","until":"2026-03-02","rows":[` +
		`{"key":"=1+1","requests":2,"input_tokens":30,"cached_tokens":10,"output_tokens":7,"estimated_tokens":0},` +
		`{"key":"a\u001b;@b","requests":1,"input_tokens":3,"cached_tokens":0,"output_tokens":1,"estimated_tokens":4}],"warnings":["eu/a is missing"]}` + "\n"
	director := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if want := "/api/v1/usage?by=key&since=2026-03-01&until=2026-03-02"; r.RequestURI != want {
			t.Errorf("got a request for %s, want %s", r.RequestURI, want)
		}
		_, _ = w.Write([]byte(report))
	}))
	defer director.Close()
	for format, want := range map[string]string{
		"json": report,
		"csv":  "key,requests,input_tokens,cached_tokens,output_tokens,estimated_tokens\n'=1+1,2,30,10,7,0\na\x1b;'@b,1,3,0,1,4\n",
		"text": `KEY         REQUESTS  INPUT  CACHED  OUTPUT  ESTIMATED
=1+1        2         30     10      7       0
"a\x1b;@b"  1         3      0       1       4
`,
	} {
		out, errs, code := runUsage(t, "--admin", director.URL, "--by", "key", "--since", "2026-03-01", "--until", "2026-03-02", "-o", format)
		if out != want || !strings.HasSuffix(errs, "warning: eu/a is missing\n") || code != exitOK {
			t.Errorf("%s: got status %d, %q and\n%swant\n%s", format, code, errs, out, want)
		}
	}
}

func TestUsageOfFiles(t *testing.T) {
	const record = `{"time":"2026-03-01T23:30:00-02:00","key":"a","model":"m","pod":"p","outcome":"served","input_tokens":5,"output_tokens":2}` + "\n"
	file, other := filepath.Join(t.TempDir(), "usage.jsonl"), filepath.Join(t.TempDir(), "agent.log")
	for path, text := range map[string]string{file: record + "junk\n" + `{"lost":3,` + record[1:], other: "junk\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	out, errs, code := runUsage(t, "--by", "day", "-o", "csv", file)
	if !strings.HasSuffix(out, "\n2026-03-02,2,10,0,4,0\n") || !strings.Contains(errs, file+":2 ") || !strings.Contains(errs, "lacks 3 records") || code != exitOK {
		t.Errorf("got status %d, %q and %q", code, errs, out)
	}
	for _, args := range [][]string{{other}, {file + ".absent"}, {"--since", "monday", file}, {"--by", "pod", file}, {"-o", "xml", file}} {
		if out, _, code := runUsage(t, args...); code != exitUsage || out != "" {
			t.Errorf("%q: got status %d and %q, want a usage error", args, code, out)
		}
	}
}

func TestMonthlyBill(t *testing.T) {
	record := func(at, seq string) string {
		return `{"time":"2024-` + at + `Z","team":"=lab","pod":"p","outcome":"served","input_tokens":1,"cost":0.00000002,"run":"a","seq":` + seq + "}\n"
	}
	dir := t.TempDir()
	text := record("01-31T23:59:59", "2") + record("02-01T00:00:00", "3") + record("02-29T23:59:59", "4") + record("03-01T00:00:00", "5")
	if err := os.WriteFile(filepath.Join(dir, "usage.jsonl"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	const want = "team,requests,input_tokens,cached_tokens,output_tokens,estimated_tokens,cost\n'=lab,2,2,0,0,0,0.00000004\n"
	if out, errs, code := runUsage(t, "--month", "2024-02", "--by", "team", "-o", "csv", "--strict", dir); out != want || code != exitOK {
		t.Errorf("got status %d, %q and\n%swant\n%s", code, errs, out, want)
	}
	if out, errs, code := runUsage(t, "--since", "2024-01", "--by", "month", "--strict", dir); !strings.Contains(out, "2024-03") || code != 1 {
		t.Errorf("without the first record: got status %d, %q and %q, want the report and status 1", code, errs, out)
	}
	for _, window := range []string{
		"--since 1m", "--since 2024-02-01T10:00:00Z", "--since 2024-02-01T00:00:00+01:00", "--until 2024-02",
		"--month=", "--month 2024-02-01", "--month 2999-01", "--month 2024-02 --since 7d",
	} {
		if out, _, code := runUsage(t, append(strings.Fields(window), dir)...); code != exitUsage || out != "" {
			t.Errorf("%s: got status %d and %q, want a usage error", window, code, out)
		}
	}
}
