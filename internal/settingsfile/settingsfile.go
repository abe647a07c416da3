// Package settingsfile names the file in which an operator keeps settings apart from a generated configuration.
package settingsfile

import (
	"path/filepath"
	"strings"
)

// OfAgents says, in advice, where the settings of agents belong.
const OfAgents = "the agents' settings (agent.own.yaml on a joined machine)"

// Own returns the file whose settings override those of a configuration file: agent.own.yaml for agent.yaml.
func Own(file string) string {
	extension := filepath.Ext(file)
	return strings.TrimSuffix(file, extension) + ".own" + extension
}
