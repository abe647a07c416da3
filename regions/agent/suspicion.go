package agent

import (
	"context"
	"errors"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// checkSuspicions sends the canaries that the pool asks for when requests fail or stall, and moves requests off
// stalled and leaving pods, until ctx is canceled.
func (a *Agent) checkSuspicions(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for range wakeup.Every(ctx, pool.CanariesEvery) {
		a.suspectWithPeers()
		for _, c := range a.pool.Canaries(a.opts.Now()) {
			running.Go(func() { a.sendCanary(ctx, c) })
		}
		a.proxy.MoveStalled()
		a.proxy.MoveLeaving(a.emptyBy())
	}
	return nil
}

// suspectWithPeers puts the models under suspicion that any agent of the region finds failing or silent.
func (a *Agent) suspectWithPeers() {
	if a.gossip == nil {
		return
	}
	for _, r := range a.gossip.Snapshot().Regions() {
		if r.ID != a.opts.Region {
			continue
		}
		for i := range r.Models {
			switch m := &r.Models[i]; serviceOf(m) {
			case failing:
				a.pool.SuspectModel(m.Name)
			case silent:
				a.pool.SuspectStall(a.opts.Now(), m.Name)
			}
		}
	}
}

func (a *Agent) sendCanary(ctx context.Context, c pool.Canary) {
	timed, cancel := context.WithTimeout(ctx, pool.CanaryTimeout)
	defer cancel()
	if !c.AfterErrors() && a.inventory.Server(c.Pod.ID).Engine.LoadsOnDemand {
		a.pool.CanaryDone(a.opts.Now(), c, 0) // its timeout would say nothing, and a proxy may pay for it
		return
	}
	observed, err := a.canary.send(timed, c.Pod, c.Model)
	if ctx.Err() != nil {
		return // the result reflects the agent's shutdown
	}
	if refused, ok := errors.AsType[*triton.StatusError](err); ok && resume.NewPodError(refused.Message).Retryable && !engine.SaysFull(refused.Message) {
		observed = core.SawNotReady // Triton reports a dead engine with status 400
	}
	a.log.Debug("sent a canary on suspicion", "pod", c.Pod.ID, "model", c.Model, "result", observed, "error", err)
	a.pool.CanaryDone(a.opts.Now(), c, observed)
}

// logFailing logs the models that have begun or ceased to fail or to be silent. was holds their last condition, and is
// updated.
func (a *Agent) logFailing(was map[core.ModelName]condition, models []core.ModelStatus) {
	for i := range models {
		name, is := models[i].Name, serviceOf(&models[i])
		switch {
		case is == was[name]:
		case is == failing:
			a.log.Warn("model is failing: its pods pass health checks but fail or stall requests; using other regions where possible", "model", name)
		case is == silent:
			a.log.Info("model is silent: its pods are busy or have stalled; new requests use other regions where possible", "model", name)
		case was[name] == failing:
			a.log.Info("model is recovering: requests return gradually", "model", name)
		default:
			a.log.Info("model is responding again", "model", name)
		}
		if was[name] = is; is == serving {
			delete(was, name)
		}
	}
}
