package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// accessProblem is a kind of problem with API keys or model routes, as it appears in metrics.
type accessProblem string

const (
	keysDiffer      accessProblem = "keys"
	routesDiffer    accessProblem = "routes"
	agentsUncovered accessProblem = "uncovered"
	changesUnsaved  accessProblem = "unsaved"
	changesConflict accessProblem = "conflict"
)

var accessProblemKinds = []accessProblem{keysDiffer, routesDiffer, agentsUncovered, changesUnsaved, changesConflict}

// accessProblems returns the warnings about API keys and model routes, by kind.
func (n *Node) accessProblems() map[accessProblem][]string {
	snapshot, now := n.gossip.Snapshot(), n.opts.Now()
	set, _ := n.gossip.ChangeSet()
	live := liveStatuses(snapshot, now)
	unsaved := agentsWith(live, func(a core.Access) bool { return a.Unsaved })
	if n.gossip.ChangesUnsaved() {
		unsaved = append(unsaved, n.opts.Gossip.Name)
	}
	return map[accessProblem][]string{
		keysDiffer: keySetWarnings(snapshot, now), routesDiffer: routeWarnings(live), agentsUncovered: uncoveredWarnings(live, set),
		changesUnsaved:  warnOf(unsaved, "cannot save the changes to keys and routes; give each a writable state_file"),
		changesConflict: conflictWarnings(set),
	}
}

// accessWarnings returns all warnings about API keys and model routes.
func (n *Node) accessWarnings() (all []string) {
	found := n.accessProblems()
	for _, kind := range accessProblemKinds {
		all = append(all, found[kind]...)
	}
	return all
}

func liveStatuses(s core.Snapshot, now time.Time) (live []*core.Status) {
	for _, r := range s.Reports {
		if slices.Contains(s.Agents(r.Status.Region, now), r.Status.Agent) {
			live = append(live, r.Status)
		}
	}
	return live
}

func agentsWith(statuses []*core.Status, matches func(core.Access) bool) (names []string) {
	for _, s := range statuses {
		if matches(s.Access) {
			names = append(names, string(s.Agent))
		}
	}
	return names
}

// warnOf returns a warning about the named members, if there are any.
func warnOf(members []string, problem string) []string {
	if len(members) == 0 {
		return nil
	}
	return []string{strings.Join(members, ", ") + " " + problem}
}

// describeSets lists the agents by their hash, most common first, or returns "" if all agree. It skips a hash of 0.
func describeSets(statuses []*core.Status, hashOf func(*core.Status) uint64) string {
	var hashes []uint64
	holders := map[uint64][]string{}
	for _, s := range statuses {
		hash := hashOf(s)
		if hash == 0 {
			continue
		}
		if holders[hash] == nil {
			hashes = append(hashes, hash)
		}
		holders[hash] = append(holders[hash], string(s.Agent))
	}
	if len(hashes) < 2 {
		return ""
	}
	slices.SortStableFunc(hashes, func(a, b uint64) int { return cmp.Compare(len(holders[b]), len(holders[a])) })
	sets := make([]string, len(hashes))
	for i, hash := range hashes {
		sets[i] = fmt.Sprintf("set %08x at %s", hash>>32, strings.Join(holders[hash], ", "))
	}
	return strings.Join(sets, "; ")
}

// keySetWarnings returns a warning if the live agents do not all accept the same API keys and token issuers. A revoked
// key then still works in some regions, and a new one cannot spill over to them.
func keySetWarnings(s core.Snapshot, now time.Time) []string {
	live := liveStatuses(s, now)
	sets := describeSets(live, func(s *core.Status) uint64 { return s.Access.Keys })
	sets = cmp.Or(sets, describeSets(live, func(s *core.Status) uint64 { return s.Access.Audiences }))
	if sets == "" {
		return nil
	}
	return []string{fmt.Sprintf("agents hold different key sets (%s); give all of them the same policy file, keys file, pepper and agent.auth.issuers", sets)}
}

// routeWarnings returns a warning if a name may lead to different models, depending on the agent.
func routeWarnings(live []*core.Status) []string {
	sets := describeSets(live, func(s *core.Status) uint64 { return s.Access.Routes })
	if sets == "" {
		return nil
	}
	return []string{fmt.Sprintf("agents hold different model routes (%s); give all of them the same agent.routes, or use `rhumb routes set`", sets)}
}

// uncoveredWarnings names the agents that cannot apply the operators' changes, if there are any changes.
func uncoveredWarnings(live []*core.Status, set *changeset.Set) []string {
	if set.Len() == 0 {
		return nil
	}
	return warnOf(agentsWith(live, func(a core.Access) bool { return a.Unusable > 0 }),
		"cannot read the settings of some keys or routes, and will refuse those keys; upgrade to the operator's release")
}

// maxConflictWarnings bounds the warnings about concurrent changes. Resolving those brings up the others.
const maxConflictWarnings = 20

// conflictWarnings names the changes that have no effect because another was made at the same time.
func conflictWarnings(set *changeset.Set) (out []string) {
	describe := func(c *changeset.Change) string {
		what := "change"
		if c.Remove {
			what = "removal"
		}
		return fmt.Sprintf("the %s by %s at %s", what, c.By, c.At.Format(time.RFC3339))
	}
	conflicts := set.Conflicts()
	for _, current := range conflicts[:min(len(conflicts), maxConflictWarnings)] {
		var lost []string
		for _, e := range current[1:] {
			lost = append(lost, describe(&e.Change))
		}
		out = append(out, fmt.Sprintf("the %s %s was changed concurrently: %s applies, and not %s; repeat the command that should apply",
			current[0].Kind, current[0].Name, describe(&current[0].Change), strings.Join(lost, " or ")))
	}
	return out
}
