package names

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/listing"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// HasOtherWeights reports whether the region there may answer a request for a model with weights that the region here does not
// have. It goes by the weights that the engines name, or else by the fingerprints in fleet. Unknown weights count as the same.
func (t *Table) HasOtherWeights(model core.ModelName, here, there core.RegionID, fleet core.Snapshot) bool {
	model = cmp.Or(t.BaseOf(model), model)
	e := t.Model(model)
	if own, other := e.weightsIn(here), e.weightsIn(there); len(own) > 0 && len(other) > 0 {
		return !listing.Covers(own, other)
	}
	var unknown core.Fingerprint
	own := fingerprintIn(fleet, here, model)
	other := fingerprintIn(fleet, there, model)
	return own != unknown && other != unknown && own != other
}

func (e *Entry) weightsIn(region core.RegionID) []listing.Weights {
	if m := e.In(region); m != nil {
		return m.Weights
	}
	return nil
}

// fingerprintIn returns the fingerprint that all of a region's pods have for a model, or zero.
func fingerprintIn(fleet core.Snapshot, id core.RegionID, model core.ModelName) core.Fingerprint {
	if region := fleet.Region(id); region != nil {
		if m := region.Model(model); m != nil {
			return m.Fingerprint
		}
	}
	return core.Fingerprint{}
}

// DifferingWeights returns a warning for each model whose pods report different weights.
func (t *Table) DifferingWeights(fleet core.Snapshot) (warnings []string) {
	for _, e := range t.Entries() {
		if e.Base != "" {
			continue
		}
		var groups [][]core.RegionID // of regions with the same weights
		isMixed := false
		for _, h := range e.Holders {
			if len(h.Weights) == 0 && fingerprintIn(fleet, h.Region, e.Name) == (core.Fingerprint{}) {
				continue
			}
			isMixed = isMixed || len(h.Weights) > 1
			at := slices.IndexFunc(groups, func(group []core.RegionID) bool {
				return !t.HasOtherWeights(e.Name, h.Region, group[0], fleet) && !t.HasOtherWeights(e.Name, group[0], h.Region, fleet)
			})
			if at < 0 {
				groups = append(groups, []core.RegionID{h.Region})
			} else {
				groups[at] = append(groups[at], h.Region)
			}
		}
		if len(groups) > 1 || isMixed {
			warnings = append(warnings, e.describeWeights(groups, fleet))
		}
	}
	return warnings
}

func (e *Entry) describeWeights(groups [][]core.RegionID, fleet core.Snapshot) string {
	parts := make([]string, len(groups))
	for i, group := range groups {
		var texts []string
		for _, w := range e.weightsIn(group[0]) {
			texts = append(texts, w.String())
		}
		f := fingerprintIn(fleet, group[0], e.Name)
		what := cmp.Or(strings.Join(texts, " and "), fmt.Sprintf("version %d with the configuration %016x", f.Version, f.ConfigHash))
		parts[i] = what + " in " + mark.List(group)
	}
	return fmt.Sprintf("the pods of %s report different weights: %s; finish the rollout, or serve them under different names",
		mark.Name(string(e.Name)), strings.Join(parts, "; "))
}
