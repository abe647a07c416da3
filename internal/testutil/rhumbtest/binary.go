package rhumbtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"testing"
)

// binaryEnv names the environment variable that holds the absolute path of a
// prebuilt binary. "make test" sets it so that the binary is linked only once.
const binaryEnv = "RHUMB_TEST_BINARY"

// buildMu keeps parallel tests from linking the same binary at the same time.
var buildMu sync.Mutex

// Binary returns the path of a rhumb executable in a temporary directory of tb.
// The file is a symbolic link to $RHUMB_TEST_BINARY if that is set. Otherwise it
// is built from the module that contains the working directory.
func Binary(tb testing.TB) string {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "rhumb")
	if prebuilt := os.Getenv(binaryEnv); prebuilt != "" {
		if _, err := exec.LookPath(prebuilt); err != nil || !filepath.IsAbs(prebuilt) {
			tb.Fatalf("%s must be the absolute path of an executable, got %q", binaryEnv, prebuilt)
		}
		if err := os.Symlink(prebuilt, path); err != nil {
			tb.Fatal(err)
		}
		return path
	}
	buildMu.Lock()
	defer buildMu.Unlock()
	// Unlike "go build", "go run" caches the linked executable. With -exec it is
	// copied instead of run.
	cmd := exec.CommandContext(tb.Context(), "go", "run", "-exec", "cp", "github.com/rhumb-lb/rhumb/cmd/rhumb", path)
	if out, err := cmd.CombinedOutput(); err != nil {
		tb.Fatalf("build rhumb: %v\n%s", err, out)
	}
	return path
}
