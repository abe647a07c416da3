package config

import (
	"cmp"
	"slices"
	"strings"
)

// StandaloneName is the default name and region of an agent outside any fleet.
const StandaloneName = "local"

// ServeAddress is where rhumb serve listens by default.
const ServeAddress = "127.0.0.1:8400"

// isSet reports whether the file, a variable or a flag gives the setting at path, or one below it.
func (c *checker) isSet(path string) bool {
	for set := range c.origins {
		if set == path || strings.HasPrefix(set, path+".") {
			return true
		}
	}
	return c.doc.Has(path)
}

// detectStandalone decides whether the file describes an agent outside any fleet, and sets the defaults of one. Any
// setting that only a fleet uses makes the others required, so that a truncated file cannot take an agent out of its fleet.
func (c *checker) detectStandalone() {
	a := c.cfg.Agent
	if a == nil || slices.ContainsFunc([]string{"director", "fleet", "gossip", "agent.endpoints", "agent.location"}, c.isSet) {
		return
	}
	c.cfg.loaded.standalone = true
	a.Name, a.Region = cmp.Or(a.Name, StandaloneName), cmp.Or(a.Region, StandaloneName)
	if len(a.Listen) == 0 && len(a.Backends) > 0 {
		a.Listen = []string{ServeAddress}
	}
	if !c.isSet("agent.linger") {
		a.Linger = 0 // there are no DNS answers that have to expire
	}
}
