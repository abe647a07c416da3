package config

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// deployed maps each example file to its daemon.
var deployed = map[string]string{"agent.yaml": "agent", "director.yaml": "director"}

// absolute matches the absolute paths in an example.
var absolute = regexp.MustCompile(`/(etc|var)/[\w./-]+`)

// createExampleFiles creates the files that an example references and returns it with their paths.
func createExampleFiles(t *testing.T, f *configtest.Files, data string) string {
	t.Helper()
	const year = 365 * configtest.Day
	f.Region("etc/rhumb/eu-west", "eu-west", noon, year, configtest.Endpoint(t, "https://eu-west.example.com", "192.0.2.10", "2001:db8::10"))
	f.Director("etc/rhumb/ns1", "ns1")
	f.Server("etc/rhumb/gateway", 1, noon, noon.Add(year))
	f.Server("etc/rhumb/route", 2, noon, noon.Add(year))
	f.Write("etc/rhumb/keys.yaml", goodKeys)
	f.Write("var/lib/rhumb/director.state", "")
	for _, name := range []string{"fleet.pem", "gossip.key", "pepper"} {
		if err := os.Rename(f.Path(name), f.Path("etc/rhumb/"+name)); err != nil {
			t.Fatal(err)
		}
	}
	return absolute.ReplaceAllString(data, f.Dir+"$0")
}

// goodKeys is a valid keys file.
const goodKeys = `keys:
  - {id: team-a, hash: 000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f, models: [llama], rate: 5, burst: 10}
`

// TestDeployedExamples loads each example with its referenced files, then with each one missing.
func TestDeployedExamples(t *testing.T) {
	for name, role := range deployed {
		t.Run(name, func(t *testing.T) {
			data := example(t, name)
			names := absolute.FindAllString(data, -1)
			if len(names) < 4 {
				t.Fatalf("the example names only %v", names)
			}
			f := configtest.New(t, noon)
			path := f.Write(name, createExampleFiles(t, f, data))
			cfg, err := Load(path, Source{Now: atNoon})
			if err != nil {
				t.Fatal(err)
			}
			if got := cfg.Roles(); !slices.Equal(got, []string{role}) {
				t.Errorf("roles = %v, want %s", got, role)
			}
			switch role {
			case "agent":
				_, err = cfg.AgentOptions(noon)
			default:
				_, err = cfg.DirectorOptions(noon)
			}
			if err != nil {
				t.Errorf("options: %v", err)
			}
			for _, named := range names {
				if slices.Contains([]string{".state", ".journal", ".jsonl"}, filepath.Ext(named)) {
					continue // created by the daemon
				}
				kept := f.Path(named) + ".kept"
				if err := os.Rename(f.Path(named), kept); err != nil {
					t.Fatal(err)
				}
				if _, err := Load(path, Source{Now: atNoon}); err == nil || !strings.Contains(err.Error(), f.Path(named)+" does not exist") {
					t.Errorf("without %s: %v", named, err)
				}
				if err := os.Rename(kept, f.Path(named)); err != nil {
					t.Fatal(err)
				}
			}
		})
	}
}

// commented is a key with its default in an example, without "(for example)".
var commented = regexp.MustCompile(`(?m)^(\s*)# (\w+): ([^\s#]+)\s*(#.*)?$`)

// The examples' commented defaults must be correct, and every setting must appear in an example.
func TestDeployedComments(t *testing.T) {
	var all string
	for name := range deployed {
		all += example(t, name)
	}
	shown := commented.FindAllStringSubmatch(all, -1)
	if len(shown) < 10 {
		t.Fatalf("found only %d commented defaults", len(shown))
	}
	for _, m := range shown {
		if !slices.ContainsFunc(settings, func(s strict.Setting) bool { return s.Key == m[2] && s.Default == m[3] }) {
			t.Errorf("%q is no setting's default", strings.TrimSpace(m[0]))
		}
	}
	for _, s := range settings {
		if !regexp.MustCompile(`\b` + s.Key + `:`).MatchString(all) {
			t.Errorf("%s is in no example", s.Path)
		}
	}
}

func example(t *testing.T, name string) string {
	t.Helper()
	data, err := os.ReadFile(filepath.Join("..", "..", "..", "deploy", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}
