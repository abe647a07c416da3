package live

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
)

// block is a fenced shell block of a page and its documented output, if any.
type block struct {
	line   int
	shell  string
	output string
}

// blocks returns a page's sh blocks, each with the text block that follows it.
func blocks(page string) []block {
	var out []block
	var kind, text string
	for i, line := range strings.Split(page, "\n") {
		fence, fenced := strings.CutPrefix(line, "```")
		switch {
		case fenced && kind == "":
			if kind, text = fence, ""; kind == "" {
				kind = "plain"
			}
		case fenced:
			switch {
			case kind == "sh":
				out = append(out, block{line: i - strings.Count(text, "\n"), shell: text})
			case kind == "text" && len(out) > 0:
				out[len(out)-1].output = text
			}
			kind = ""
		default:
			text += line + "\n"
		}
	}
	return out
}

// script joins the blocks into one bash script that prints a marker before each.
func script(all []block) string {
	var b strings.Builder
	b.WriteString("set -eo pipefail\n")
	// "grep -q" exits at the first match. With pipefail, the writer's SIGPIPE would then fail
	// the pipeline at random, so read the rest of the input.
	b.WriteString(`grep() { local rc=0; command grep "$@" || rc=$?; cat >/dev/null; return $rc; }` + "\n")
	for i, x := range all {
		fmt.Fprintf(&b, "echo '@@ %d'\n%s", i, x.shell)
	}
	b.WriteString("echo '@@ end'\n")
	return b.String()
}

// TestOperatingPage runs the commands of deploy/example/README.md on a private loopback network
// and compares their output with the page.
func TestOperatingPage(t *testing.T) {
	slowtest.SkipShort(t, "it runs a fleet in real time")
	t.Parallel()
	page, err := os.ReadFile("../../../deploy/example/README.md")
	if err != nil {
		t.Fatal(err)
	}
	at := freeLayout(t)
	all := blocks(exampleHost.ReplaceAllString(string(page), fmt.Sprintf("127.%d$1", at.Net.Addr().As4()[1])))
	if len(all) < 10 {
		t.Fatalf("found only %d shell blocks, want at least 10", len(all))
	}
	home := t.TempDir()
	root := fakeCheckout(t, at)
	// No context is needed: the process group is killed below.
	cmd := exec.Command("bash", "-c", script(all))
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "PATH="+digPath(t), "HOME="+home)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	cmd.WaitDelay = 5 * time.Second // leftover daemons keep the pipes open
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop := time.AfterFunc(3*time.Minute, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	err = cmd.Wait()
	stop.Stop()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		t.Errorf("script failed: %v", err)
	}
	compareOutput(t, all, out.String(), errs.String())
}

// compareOutput compares the output of each block with what the page shows.
func compareOutput(t *testing.T, all []block, out, errs string) {
	t.Helper()
	for i, x := range all {
		_, rest, ran := strings.Cut(out, fmt.Sprintf("@@ %d\n", i))
		got, _, _ := strings.Cut(rest, "@@ ")
		switch {
		case !ran:
			t.Fatalf("deploy/example/README.md:%d was never reached; before it:\n%s\n%s", x.line, out, errs)
		case x.output != "" && got != x.output:
			t.Errorf("deploy/example/README.md:%d: want\n%s\ngot\n%s\n%s", x.line, x.output, got, errs)
		}
	}
	if !strings.HasSuffix(out, "@@ end\n") {
		t.Errorf("the last block failed:\n%s\n%s", out, errs)
	}
}

// freeLayout returns a layout whose addresses are unused.
func freeLayout(t *testing.T) layout.Layout {
	t.Helper()
	for range 20 {
		if l := layout.Random(); l.TryAll(t.Context()) == nil {
			return l
		}
	}
	t.Fatal("no free loopback network")
	return layout.Layout{}
}

// fakeCheckout returns a directory with the parts of the repository that the page uses:
// the example configuration, moved to the layout's addresses, and a "make build" that
// installs the test binary instead of linking another.
func fakeCheckout(t *testing.T, at layout.Layout) string {
	t.Helper()
	root := t.TempDir()
	example := filepath.Join(root, "deploy", "example")
	makefile := fmt.Sprintf("build:\n\tmkdir bin && ln -s %q bin/rhumb\n", rhumbtest.Binary(t))
	if err := errors.Join(
		os.MkdirAll(example, 0o700),
		(&World{opts: Options{Dir: example, Layout: at}}).writeConfigs(),
		os.WriteFile(filepath.Join(root, "Makefile"), []byte(makefile), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	return root
}
