// Package drills are the drills that the binary carries: one small file for each fault
// that a fleet will meet, with what must hold, and what others do.
package drills

import (
	"embed"
	"fmt"
	"strings"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/yamlfile"
)

//go:embed data/*.yaml
var files embed.FS

// Names are the names of all drills, sorted.
func Names() []string {
	entries, _ := files.ReadDir("data") // it is embedded
	names := make([]string, len(entries))
	for i, e := range entries {
		names[i] = strings.TrimSuffix(e.Name(), ".yaml")
	}
	return names
}

// Source is a drill's file, to read or to begin one's own with.
func Source(name string) ([]byte, error) {
	data, err := files.ReadFile("data/" + name + ".yaml")
	if err != nil {
		return nil, fmt.Errorf("unknown drill %q; %s", name, yamlfile.DidYouMean(name, Names()))
	}
	return data, nil
}

// Load reads a drill.
func Load(name string) (*simulations.Drill, error) {
	data, err := Source(name)
	if err != nil {
		return nil, err
	}
	return simulations.Parse(name+".yaml", data)
}
