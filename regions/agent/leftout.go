package agent

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/regions/pool"
)

// maxLeftOut bounds the list that directors poll. A further entry counts the rest.
const maxLeftOut = 50

const noModelList = "it has no /v1/models; add its model to agent.models as the only one that no other pod has, " +
	"or list it under agent.discovery with its models"

// leftOut lists the pods that get no requests for any model, other than those that are terminating. known is the pool's state.
func (a *Agent) leftOut(known []pool.PodInfo) []backends.LeftOut {
	reasons := a.undiscovered()
	takes, verdicts := map[core.PodID]bool{}, map[core.PodID]string{}
	for i := range known {
		s := &known[i]
		takes[s.ID], verdicts[s.ID] = takes[s.ID] || s.State.Takes(), s.Why
	}
	c := a.catalog.Load()
	for _, p := range c.Pods {
		if !takes[p.ID] && !p.Terminating {
			reasons[p.ID] = a.whyLeftOut(c, p.ID, verdicts[p.ID])
		}
	}
	var all []backends.LeftOut
	for _, id := range slices.Sorted(maps.Keys(reasons)) {
		all = append(all, backends.LeftOut{Region: string(a.opts.Region), Pod: string(id), Reason: reasons[id]})
	}
	if more := len(all) - maxLeftOut; more > 1 {
		all = all[:maxLeftOut+1]
		all[maxLeftOut].Pod, all[maxLeftOut].Reason = fmt.Sprintf("%d more", more), "see the agent's log"
	}
	return all
}

// undiscovered returns the reason for each pod that discovery does not pass on.
func (a *Agent) undiscovered() map[core.PodID]string {
	a.podsMu.Lock()
	defer a.podsMu.Unlock()
	reasons := a.pods.LeftOut()
	for _, s := range a.sources {
		maps.Copy(reasons, s.LeftOut())
	}
	return reasons
}

// whyLeftOut explains a pod that is out of rotation. verdict is the pool's reason, which is empty for a pod without models.
func (a *Agent) whyLeftOut(c *catalog, id core.PodID, verdict string) string {
	problem := a.inventory.Problem(id)
	switch server := a.inventory.Server(id); {
	case problem != nil:
		first, _, _ := strings.Cut(problem.Error(), "\n")
		return strings.TrimPrefix(verdict+": "+first, ": ")
	case verdict != "":
		return verdict
	case c.lacksModel(id):
		return noModelList
	case server.Engine.Router != nil:
		return "the router lists no model; start its workers"
	case server.KServe, server.Engine.Name != "":
		return "it lists no model that the agent serves"
	default:
		return "it has not responded yet; check its address and port"
	}
}
