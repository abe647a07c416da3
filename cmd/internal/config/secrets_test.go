package config

import (
	"os"
	"path/filepath"
	"testing"
)

func TestSecretSavedOnWindows(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(file, []byte("\ufeffsecret\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := readLine(file); got != "secret" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}
