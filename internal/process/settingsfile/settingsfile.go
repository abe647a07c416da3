// Package settingsfile names the file in which an operator keeps settings apart from a generated configuration.
package settingsfile

import (
	"path/filepath"
	"strings"
)

// OfAgents says, in advice, where the settings of agents belong.
const OfAgents = "the agents' settings (agent.own.yaml on a joined machine)"

// OfModels says, in advice, where the settings of a model belong.
const OfModels = "agent.models (on a joined machine, in agent.own.yaml)"

// Own returns the file whose settings override those of a configuration file: agent.own.yaml for agent.yaml.
func Own(file string) string {
	extension := filepath.Ext(file)
	return strings.TrimSuffix(file, extension) + ".own" + extension
}

// Generated is the reverse of [Own]. isOwn is false if the file's name is not that of an own file.
func Generated(file string) (generated string, isOwn bool) {
	extension := filepath.Ext(file)
	base, isOwn := strings.CutSuffix(file, ".own"+extension)
	return base + extension, isOwn
}
