package config

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// hiddenModels warns of static records that replace the routed answer at a model's label. A director's
// configuration does not list models, so they are taken from its state file, from the agent section of
// the same file, and from Source.Models. The running director warns about any others.
func (c *checker) hiddenModels() {
	models := map[string]core.ModelName{}
	if file := c.cfg.Director.StateFile; file != "" && !c.skip && !c.serving {
		for _, n := range statefile.ReadNames(file) {
			models[n.Label] = n.Model
		}
	}
	for _, name := range c.knownModels {
		models[core.ModelName(name).Label()] = core.ModelName(name)
	}
	if c.cfg.Agent != nil {
		for _, m := range c.cfg.Agent.Models {
			models[cmp.Or(m.Host, core.ModelName(m.Name).Label())] = core.ModelName(m.Name)
		}
	}
	for _, r := range c.static {
		model := models[r.Name]
		renamed := slices.ContainsFunc(c.cfg.Zone.Names, func(n ServiceName) bool { return n.Name != "@" && n.Model == string(model) })
		if model != "" && !renamed && slices.Contains([]string{"A", "AAAA", "CNAME", "NS"}, r.Type) {
			c.onWarning(r.problem(fmt.Sprintf("this %s record replaces the routed answer for model %s, whose clients then get no failover", r.Type, model),
				"remove the record, or give the model another host"))
		}
	}
}
