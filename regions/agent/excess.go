package agent

import (
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// This file handles the names beyond [roster.MaxNames]. The inventory leaves out the discovered ones.

// withinLimit returns the configured models that the region serves.
func (c *catalog) withinLimit() []Model {
	return c.configured[:min(len(c.configured), roster.MaxNames)]
}

// leaveOutExcess removes the other configured models from the pods of a catalog that is being built.
func (c *catalog) leaveOutExcess() {
	if len(c.configured) <= roster.MaxNames {
		return
	}
	c.Excess = roster.ExcessOf(c.configured, func(m Model) string { return string(m.Name) })
	isExcess := map[core.ModelName]bool{}
	for _, m := range c.configured[roster.MaxNames:] {
		isExcess[m.Name] = true
		delete(c.Adapters, m.Name)
		delete(c.settings, m.Name)
	}
	for i := range c.Pods {
		c.Pods[i].Models = slices.DeleteFunc(c.Pods[i].Models, func(m core.PodModel) bool { return isExcess[m.Name] })
	}
}

// reportExcess shows the names that are left out in the agent's status, and logs them if they have become more.
func (a *Agent) reportExcess(excess, last roster.Excess) {
	diagnostics.LeftOutModels(a.log, excess.Err())
	if excess.Count > last.Count {
		a.log.Warn("models are left out", "error", excess.Err(), "remedy", roster.ExcessRemedy)
	}
}
