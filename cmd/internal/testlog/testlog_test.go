package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const examplePackage = modulePrefix + "example"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// recordExample records the events of a package with one source file, and changes to its directory.
func recordExample(t *testing.T, source string, events ...event) (logPath, printed string) {
	t.Helper()
	root := t.TempDir()
	t.Chdir(root)
	must(t, os.Mkdir("example", 0o700))
	must(t, os.WriteFile("example/example_test.go", []byte(source), 0o600))
	var in, out bytes.Buffer
	for _, e := range append([]event{{Action: "start"}}, events...) {
		e.Package = examplePackage
		must(t, json.NewEncoder(&in).Encode(e))
	}
	logPath = filepath.Join(root, "race")
	must(t, record(&out, &in, logPath))
	t.Chdir(filepath.Join(root, "example"))
	return logPath, out.String()
}

func TestOnlyCoveredTestsAreLeftOut(t *testing.T) {
	const (
		skipA    = "-test.skip=^(TestA)$"
		skipBoth = "-test.skip=^(TestA|TestAB)$"
	)
	passed := []event{{Action: "pass", Test: "TestAB"}, {Action: "pass"}}
	for name, c := range map[string]struct {
		source string
		events []event
		flags  string
	}{
		"all passed":       {"", passed, skipBoth},
		"skipped test":     {"", []event{{Action: "skip", Test: "TestAB"}, {Action: "pass"}}, skipA},
		"skipped subtest":  {"", append([]event{{Action: "skip", Test: "TestAB/slow"}}, passed...), skipA},
		"fewer seeds":      {"func TestAB() { if virtualtime.Raced {} }", passed, skipA},
		"allocations":      {"func TestAB() { testing.AllocsPerRun() }", passed, skipA},
		"build constraint": {"//go:build linux && !race\n", passed, ""},
		"user of sock":     {`import "` + modulePrefix + `internal/transport/sock"`, passed, ""},
		"failed run":       {"", []event{{Action: "fail"}}, ""},
		"interrupted run":  {"", nil, ""},
	} {
		t.Run(name, func(t *testing.T) {
			logPath, _ := recordExample(t, c.source, append([]event{{Action: "pass", Test: "TestA"}}, c.events...)...)
			flags, err := skipFlags(logPath)
			must(t, err)
			if got := strings.Join(flags, " "); got != c.flags {
				t.Errorf("flags are %q, want %q", got, c.flags)
			}
			want := "unraced\n"
			if c.flags != skipBoth {
				want += examplePackage + "\n"
			}
			var remaining strings.Builder
			must(t, printRemaining(&remaining, logPath, []string{"unraced", examplePackage}))
			if remaining.String() != want {
				t.Errorf("remaining packages are %q, want %q", &remaining, want)
			}
		})
	}
}

func TestFailuresKeepTheirOutput(t *testing.T) {
	_, printed := recordExample(t, "",
		event{Action: "build-output", Output: "compiler\n"},
		event{Action: "output", Test: "TestPasses", Output: "noise\n"},
		event{Action: "pass", Test: "TestPasses"},
		event{Action: "output", Test: "TestBystander", Output: "WARNING: DATA RACE\n"},
		event{Action: "pass", Test: "TestBystander"},
		event{Action: "output", Test: "TestFails", Output: "wrong\n"},
		event{Action: "fail", Test: "TestFails"},
		event{Action: "output", Test: "TestHangs", Output: "timed out\n"},
		event{Action: "output", Output: "FAIL\n"},
		event{Action: "fail"},
	)
	if want := "compiler\nWARNING: DATA RACE\nwrong\ntimed out\nFAIL\n"; printed != want {
		t.Errorf("printed %q, want %q", printed, want)
	}
}

func TestSlowestCountsParallelSubtests(t *testing.T) {
	logPath, _ := recordExample(t, "",
		event{Action: "pass", Test: "TestSerial", Elapsed: 1},
		event{Action: "pass", Test: "TestParallel/case", Elapsed: 2},
		event{Action: "pass", Test: "TestParallel"},
		event{Action: "pass", Elapsed: 3},
	)
	var printed strings.Builder
	must(t, printSlowest(&printed, []string{logPath}))
	const want = `== the 1 slowest packages
   3.0 s  race  example
== the 2 slowest tests
   2.0 s  race  example  TestParallel
   1.0 s  race  example  TestSerial
`
	if printed.String() != want {
		t.Errorf("printed:\n%s\nwant:\n%s", &printed, want)
	}
}
