package main

import (
	"context"
	"io"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// onProgress calls do when a load test first reports its progress.
type onProgress struct {
	io.Writer
	do func()
}

func (w *onProgress) Write(line []byte) (int, error) {
	if do := w.do; do != nil && strings.Contains(string(line), "open requests") {
		w.do = nil
		do()
	}
	return w.Writer.Write(line)
}

// interruptLoadTest starts a load test, and returns the keys that exist while it runs and after Ctrl-C.
func interruptLoadTest(t *testing.T) (during, after string) {
	t.Helper()
	ctx, interrupt := context.WithTimeout(t.Context(), waitTimeout)
	defer interrupt()
	stderr := &onProgress{Writer: t.Output()}
	stderr.do = func() {
		_, during, _ = rhumb(t, "keys", "list")
		interrupt()
	}
	var stdout strings.Builder
	if code := run(ctx, []string{"drill", "load", "m", "--yes"}, &stdout, stderr); code == exitOK || stderr.do != nil || !strings.Contains(stdout.String(), "PROVEN SLOTS") {
		t.Errorf("exit code %d, and the output %q", code, &stdout)
	}
	_, after, _ = rhumb(t, "keys", "list")
	return during, after
}

func TestALoadTestLeavesNoKeyAndLocksNobodyOut(t *testing.T) {
	t.Setenv(home.Variable, t.TempDir())
	s, _ := startServe(t, "--backend", chatBackend(t))
	if code, _, errs := rhumb(t, "drill", "load", "m"); code != exitUsage || !strings.Contains(errs, "fills the pods of `m`") || !strings.Contains(errs, "add --yes") {
		t.Errorf("without --yes: exit code %d, %s", code, errs)
	}
	if during, _ := interruptLoadTest(t); strings.Contains(during, "load-test") || chatStatus(t, http.DefaultClient, s.URL, "") != http.StatusOK {
		t.Errorf("a gateway without keys got one: %s", during)
	}
	createKey(t, "alice")
	if during, after := interruptLoadTest(t); !strings.Contains(during, "load-test") || !regexp.MustCompile(`load-test\S+ +revoked`).MatchString(after) {
		t.Errorf("the keys were\n%s\nand are\n%s", during, after)
	}
}
