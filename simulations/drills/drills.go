// Package drills embeds the built-in drills, one YAML file per failure scenario.
package drills

import (
	"embed"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/files/spelling"
	"github.com/rhumb-lb/rhumb/simulations"
)

//go:embed data/*.yaml
var files embed.FS

// Names returns the sorted names of the built-in drills.
func Names() []string {
	entries, _ := files.ReadDir("data") // embedded, so it cannot fail
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = strings.TrimSuffix(e.Name(), ".yaml")
	}
	return names
}

// Source returns the YAML of a built-in drill.
func Source(name string) ([]byte, error) {
	data, err := files.ReadFile("data/" + name + ".yaml")
	if err != nil {
		return nil, fmt.Errorf("unknown drill %q; %s", name, spelling.DidYouMean(name, Names()))
	}
	return data, nil
}

// Load parses a built-in drill.
func Load(name string) (*simulations.Drill, error) {
	data, err := Source(name)
	if err != nil {
		return nil, err
	}
	return simulations.Parse(name+".yaml", data)
}
