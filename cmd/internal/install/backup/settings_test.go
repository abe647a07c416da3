package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// restoreServiceSettings backs up the settings of a service that has recorded the given configuration, calls lose, and restores them.
func restoreServiceSettings(t *testing.T, config string, lose func()) *Restore {
	t.Helper()
	succeed := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	service := &home.Installation{Kind: home.Stopped, Gateway: home.ServeIn(home.ServiceDir)}
	succeed(home.Launch{StateDir: service.Dir, Config: config, IsClosed: true}.Save([]string{"RHUMB_LOG_LEVEL=info"}))
	files := Files{Service + "/pepper": config}
	if warnings := files.addSettings(service); len(warnings) > 0 {
		t.Fatal(warnings)
	}
	archive, err := os.Create(filepath.Join(t.TempDir(), "saved.zip"))
	succeed(err)
	succeed(files.Write(archive))
	succeed(archive.Close())
	succeed(os.Remove(filepath.Join(service.Dir, home.LaunchName)))
	lose()

	saved, err := Open(archive.Name())
	succeed(err)
	defer saved.Close()
	r, err := NewRestore(saved)
	succeed(err)
	succeed(r.GatewaySettings(service))
	return r
}

func TestAServicesSettingsReturn(t *testing.T) {
	defer func(config, dir string) { serviceConfig, home.ServiceDir = config, dir }(serviceConfig, home.ServiceDir)
	etc := t.TempDir()
	serviceConfig, home.ServiceDir = filepath.Join(etc, "serve.yaml"), t.TempDir()
	const settings, variables = "agent: {only_models: [llama]}\n", "RHUMB_LOG_LEVEL=info\n"
	put := func(name, text string) {
		if err := os.WriteFile(filepath.Join(etc, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(name, want string) {
		t.Helper()
		if got, _ := os.ReadFile(filepath.Join(etc, name)); string(got) != want { // a missing file is empty
			t.Errorf("%s has %q, want %q", name, got, want)
		}
	}
	lose := func(names ...string) {
		for _, name := range names {
			_ = os.Remove(filepath.Join(etc, name)) // the expectations show a failure
		}
	}
	put("serve.yaml", settings)
	put("serve.env", variables)

	r := restoreServiceSettings(t, serviceConfig, func() { lose("serve.yaml", "serve.env") })
	expect("serve.yaml", settings)
	expect("serve.env", variables)
	if info, err := os.Stat(serviceConfig); err != nil || info.Mode() != 0o640 {
		t.Errorf("the service's group cannot read its settings: %v, %v", info, err)
	}
	if len(r.Warnings) > 0 || !strings.HasSuffix(r.Notes[len(r.Notes)-1], "run: rhumb service install") {
		t.Errorf("the notes are %q, and the warnings %q", r.Notes, r.Warnings)
	}

	r = restoreServiceSettings(t, serviceConfig, func() { put("serve.yaml", "the package's example") })
	expect("serve.yaml", "the package's example")
	expect("serve.yaml.new", settings)
	if len(r.Warnings) != 1 || !strings.Contains(r.Warnings[0], "serve.yaml.new") {
		t.Errorf("the warnings are %q", r.Warnings)
	}

	put("other.yaml", settings) // a service must not choose where root writes
	restoreServiceSettings(t, filepath.Join(etc, "other.yaml"), func() { lose("other.yaml") })
	expect("other.yaml", "")
}
