package compat

import (
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/repocheck"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func TestNames(t *testing.T) {
	latest.baseline(t, "config-keys", func(_ *testing.T, f *facts) { listKeys(f, "", reflect.TypeFor[config.Config]()) })
	latest.baseline(t, "metrics", listMetrics)
}

func TestCommands(t *testing.T) {
	latest.baseline(t, "commands", func(t *testing.T, f *facts) { listCommands(t, f, rhumbtest.Binary(t), nil) })
}

func TestRoutes(t *testing.T) {
	bin := rhumbtest.Binary(t)
	daemons := startCluster(t, bin)
	latest.baseline(t, "routes", func(t *testing.T, f *facts) {
		daemons.requestRoutes(t, f, latest.input()+"/requests.txt")
		requestOwnKey(t, f, bin)
	})
}

func listKeys(f *facts, prefix string, typ reflect.Type) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice:
		listKeys(f, prefix, typ.Elem())
	case reflect.Struct:
		for field := range typ.Fields() {
			if key := field.Tag.Get("mapstructure"); key != "" {
				f.addf("%s%s", prefix, key)
				listKeys(f, prefix+key+".", field.Type)
			}
		}
	}
}

// listMetrics reads the declarations in the packages linked into the binary. A
// scrape would miss every labeled metric that has no series yet.
func listMetrics(t *testing.T, f *facts) {
	for _, p := range must(repocheck.ListPackages(t.Context(), root, "-deps", "./cmd/rhumb")) {
		if p.Module == nil || !p.Module.Main {
			continue
		}
		for _, name := range p.GoFiles {
			for _, m := range must(repocheck.ParseSource(name, readFile(filepath.Join(p.Dir, name)))).Metrics() {
				f.addf("%s", m.Name)
			}
		}
	}
}

var (
	helpCommand = regexp.MustCompile(`(?m)^  ([a-z][\w-]*) `)
	helpFlag    = regexp.MustCompile(`(?m)^  (?:(-\w), |    )(--[\w.-]+)( \S)?`)
)

// listCommands records a command's flags and subcommands as its help lists them.
func listCommands(t *testing.T, f *facts, bin string, args []string) {
	name := strings.Join(append([]string{"rhumb"}, args...), " ")
	f.addf("%s", name)
	_, usage, _ := strings.Cut(run(t, bin, append(slices.Clone(args), "--help")...), "Usage:\n")
	for _, m := range helpFlag.FindAllStringSubmatch(usage, -1) {
		short, long, value := m[1], m[2], ""
		if long == "--help" {
			continue
		}
		if m[3] != "" {
			value = " VALUE"
		}
		f.addf("%s %s%s", name, long, value)
		if short != "" {
			f.addf("%s %s = %s", name, short, long)
		}
	}
	for section := range strings.SplitSeq(usage, "\n\n") {
		if title, list, _ := strings.Cut(section, "\n"); strings.HasSuffix(title, "Commands:") {
			for _, m := range helpCommand.FindAllStringSubmatch(list, -1) {
				listCommands(t, f, bin, append(slices.Clone(args), m[1]))
			}
		}
	}
}
