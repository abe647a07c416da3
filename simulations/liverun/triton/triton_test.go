package triton

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// installed returns a directory laid out like a Triton installation, with placeholder
// files.
func installed(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, model, "1"), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{server, model + "/config.pbtxt", model + "/1/model.py"} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("original contents"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestCheck(t *testing.T) {
	dir := installed(t)
	if err := Check(dir); err != nil {
		t.Error(err)
	}
	if err := os.Remove(filepath.Join(dir, server)); err != nil {
		t.Fatal(err)
	}
	if err := Check(dir); err == nil || !strings.Contains(err.Error(), "conformance/setup "+dir) {
		t.Errorf("error %v does not name the setup command", err)
	}
}

// TestCommand checks that a restart reuses the model repository and sets the token delay
// only once.
func TestCommand(t *testing.T) {
	s := Server{
		Dir: installed(t), Repository: filepath.Join(t.TempDir(), "models"), Model: "mistral", Token: 18600 * time.Microsecond,
		HTTP: netip.MustParseAddrPort("127.0.0.2:8000"), Metrics: netip.MustParseAddrPort("127.0.0.2:8002"), Memory: "test_",
	}
	for range 2 {
		bin, args, err := s.Command()
		if err != nil || bin != filepath.Join(s.Dir, server) || !slices.Contains(args, "--http-address=127.0.0.2") || !slices.Contains(args, "--metrics-port=8002") {
			t.Errorf("%s %v, %v", bin, args, err)
		}
	}
	config, err := os.ReadFile(filepath.Join(s.Repository, "mistral", "config.pbtxt"))
	if err != nil || strings.Count(string(config), `"18"`) != 1 || !strings.HasPrefix(string(config), "original contents") {
		t.Errorf("%q, %v", config, err)
	}
}
