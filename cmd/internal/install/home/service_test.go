package home

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

func TestRootReadsServiceFilesAsTheService(t *testing.T) {
	const nobody = 65534
	dir := t.TempDir()
	if os.Geteuid() != 0 || os.Chown(dir, nobody, nobody) != nil {
		t.Skip("needs root")
	}
	defer func(former string) { ServiceDir = former }(ServiceDir)
	ServiceDir = dir
	t.Chdir(dir)
	if err := errors.Join(os.WriteFile("tls.key", nil, 0o640), os.WriteFile("tls.crt", nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		config, reads string
		want          error
	}{
		{filepath.Join(serviceConfigDir, "serve.yaml"), "tls.key", fs.ErrPermission},
		{filepath.Join(serviceConfigDir, "serve.yaml"), "tls.crt", nil},
		{"member/agent.yaml", "tls.key", fs.ErrPermission},
		{"/srv/serve.yaml", "tls.key", nil},
	} {
		_, err := AsReaderOf(c.config, func() error {
			_, err := os.ReadFile(c.reads)
			return err
		})
		if !errors.Is(err, c.want) {
			t.Errorf("%s for %s: got %v, want %v", c.reads, c.config, err, c.want)
		}
	}
}
