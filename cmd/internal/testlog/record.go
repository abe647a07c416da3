package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// event is a line of go test -json.
type event struct {
	Action  string
	Package string
	Test    string
	Output  string
	Elapsed float64
}

type recorder struct {
	out     io.Writer
	root    string
	results results
	// pending holds each package's output, except that of tests which have passed or were skipped.
	pending map[string][]event
}

// record saves the results of events, and prints about what go test prints without -json. Failed tests are no error,
// because the exit status of go test reports them.
func record(out io.Writer, events io.Reader, logPath string) error {
	root, err := os.Getwd()
	if err != nil {
		return err
	}
	r := recorder{out: out, root: root, results: results{}, pending: map[string][]event{}}
	decoder := json.NewDecoder(events)
	for decoder.More() {
		var e event
		if err := decoder.Decode(&e); err != nil {
			return fmt.Errorf("read the output of go test -json: %w", err)
		}
		r.add(e)
	}
	return r.results.save(logPath)
}

func (r *recorder) add(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "start":
		dir := filepath.Join(r.root, strings.TrimPrefix(e.Package, modulePrefix))
		r.results[e.Package] = &packageResult{Dir: dir, Tests: map[string]testResult{}}
	case "output":
		r.pending[e.Package] = append(r.pending[e.Package], e)
	case "pass", "skip", "fail":
		if e.Test == "" {
			r.finishPackage(e)
		} else {
			r.finishTest(e)
		}
	}
}

func (r *recorder) finishTest(e event) {
	tests := r.results[e.Package].Tests
	name, _, _ := strings.Cut(e.Test, "/")
	tests[name] = testResult{
		Seconds: max(tests[name].Seconds, e.Elapsed), // a test's own time excludes its parallel subtests
		Skipped: tests[name].Skipped || e.Action == "skip",
	}
	if e.Action != "fail" {
		r.dropOutput(e)
	}
}

// dropOutput forgets a test's output, unless it has the report of a race, for which a parallel test may be the one to fail.
func (r *recorder) dropOutput(finished event) {
	isOwn := func(e event) bool { return e.Test == finished.Test }
	reportsRace := func(e event) bool { return isOwn(e) && strings.Contains(e.Output, "DATA RACE") }
	output := r.pending[finished.Package]
	if !slices.ContainsFunc(output, reportsRace) {
		r.pending[finished.Package] = slices.DeleteFunc(output, isOwn)
	}
}

func (r *recorder) finishPackage(e event) {
	result := r.results[e.Package]
	result.Passed = e.Action == "pass"
	result.Seconds = e.Elapsed
	for _, line := range r.pending[e.Package] {
		if e.Action == "fail" || strings.HasPrefix(line.Output, "ok ") {
			fmt.Fprint(r.out, line.Output)
		}
	}
	delete(r.pending, e.Package)
}
