package agent

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// startupWait is how long a new agent that lacks pods waits before it becomes ready. That is long enough
// to probe pods and to learn from the region's other agents whether they have any.
const startupWait = 5 * time.Second

// startup holds the facts that decide whether a new agent is ready for traffic.
type startup struct {
	running  time.Duration // time since the agent was created
	complete bool          // every discovery source has answered
	pods     int           // pods that take requests, summed over models
	peer     string        // the region's other agent that has the most pods
	peerPods int
}

// check returns nil if the agent can replace a working one. A region that has no pods is ready, because
// its gateway queues requests and spills them over, and its demand metric must reach the autoscaler.
func (s startup) check() error {
	switch {
	case s.complete && s.pods > 0:
		return nil
	case !s.complete && s.pods == 0:
		return errors.New("a discovery source has not answered yet")
	case s.running < startupWait:
		return errors.New("waiting for the first pods")
	case s.peerPods > s.pods:
		return fmt.Errorf("agent %s has %d pods that take requests, but this agent has %d; check its discovery settings and its access to the pods", s.peer, s.peerPods, s.pods)
	}
	return nil
}

// checkReadiness backs /readyz. Once it has passed, it fails only at shutdown. A later fault of discovery
// or of the pods affects all of a region's agents, and a load balancer without any agent could not even
// spill requests over.
func (a *Agent) checkReadiness() error {
	if err := a.checkLiveness(); err != nil || a.wasReady.Load() {
		return err
	}
	if err := a.checkChanges(); err != nil {
		return err
	}
	now := a.opts.Now()
	s := startup{running: now.Sub(a.created), complete: a.foundAll(), pods: podsTaking(a.pool.Models(now, nil))}
	if a.gossip != nil {
		snapshot := a.gossip.Snapshot()
		live := snapshot.Agents(a.opts.Region, now)
		for _, r := range snapshot.Reports {
			name, pods := string(r.Status.Agent), podsTaking(r.Status.Models)
			if slices.Contains(live, r.Status.Agent) && name != a.opts.Gossip.Name && !r.Status.Stopping && pods > s.peerPods {
				s.peer, s.peerPods = name, pods
			}
		}
	}
	err := s.check()
	if err == nil {
		a.wasReady.Store(true)
	}
	return err
}

func podsTaking(models []core.ModelStatus) (pods int) {
	for i := range models {
		pods += models[i].Pods.Taking()
	}
	return pods
}
