package agent

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/pool"
	"github.com/rhumb-lb/rhumb/regions/pool/verdict"
)

// verdicts follows the pool's verdicts on pods: it logs each change, and passes it on to the running requests.
type verdicts struct {
	pool *pool.Pool
	log  *slog.Logger
	// setOut tells the proxy whether requests that stall on a pod should leave it.
	setOut func(core.PodID, core.ModelName, bool)

	mu   sync.Mutex // also orders the calls of setOut
	last map[core.BackendID]standing
}

// standing is the part of a verdict whose change is worth a log line.
type standing struct {
	state core.PodState
	kind  verdict.Kind
	why   string
}

func standingOf(p *pool.PodInfo) standing {
	s := standing{p.State, p.Verdict, p.Why}
	if s.kind == verdict.Full {
		s.kind = verdict.Serving
	}
	return s
}

// update follows the changes to all pods.
func (v *verdicts) update(now time.Time) {
	pods := v.pool.Pods()
	v.reportSlowPods(pods)
	v.mu.Lock()
	defer v.mu.Unlock()
	known := 0
	for i := range pods {
		at := core.BackendID{Pod: pods[i].ID, Model: pods[i].Model}
		last, seen := v.last[at]
		if !seen {
			continue
		}
		if known++; last != standingOf(&pods[i]) {
			v.followLocked(now, at)
		}
	}
	if known == len(v.last) {
		return
	}
	current := make(map[core.BackendID]bool, len(pods))
	for i := range pods {
		current[core.BackendID{Pod: pods[i].ID, Model: pods[i].Model}] = true
	}
	maps.DeleteFunc(v.last, func(at core.BackendID, _ standing) bool { return !current[at] })
}

// reportSlowPods names the slow pods among the agent's problems, which rhumb status shows.
func (v *verdicts) reportSlowPods(pods []pool.PodInfo) {
	var slow []error
	for i := range pods {
		if why, isSlow := strings.CutPrefix(pods[i].Why, pool.SlowPrefix); isSlow {
			slow = append(slow, fmt.Errorf("%s for %s: %s", pods[i].ID, pods[i].Model, why))
		}
	}
	diagnostics.Set(v.log, "slow pods", diagnostics.Problem{
		Kind: diagnostics.Other, Title: "A pod is slow",
		Remedy: "It gets only the requests that it would finish sooner. Check that it uses its GPU, and does not share it.",
	}, errors.Join(slow...))
}

// follow follows a change to one pod at once.
func (v *verdicts) follow(now time.Time, at core.BackendID) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.followLocked(now, at)
}

func (v *verdicts) followLocked(now time.Time, at core.BackendID) {
	p, known := v.pool.Pod(at.Pod, at.Model)
	if !known {
		return
	}
	v.setOut(at.Pod, at.Model, p.State == core.PodGone)
	last, seen := v.last[at]
	next := standingOf(&p)
	if seen && next == last {
		return
	}
	v.last[at] = next
	from, level := "new", slog.LevelInfo
	if seen {
		from = last.state.String()
	}
	if next.kind == verdict.Failing {
		level = slog.LevelWarn
	}
	attrs := []any{"pod", at.Pod, "model", at.Model, "from", from, "to", next.state.String(), "verdict", next.kind.String()}
	if next.why != "" {
		attrs = append(attrs, "why", next.why)
	}
	if !p.Until.IsZero() {
		attrs = append(attrs, "for", p.Until.Sub(now).Round(100*time.Millisecond))
	}
	v.log.Log(context.Background(), level, "pod state changed", attrs...)
}

// podChecked passes a new result of a pod's health checks to the pool, and acts on the verdict. It closes idle
// connections when a pod drains, because they would delay the pod's exit.
func (a *Agent) podChecked(pod core.PodID, model core.ModelName, checks verdict.Checks) {
	now := a.opts.Now()
	if restarted := a.pool.SetChecks(now, pod, model, checks); restarted {
		a.signals.Changed(pod, model, core.PodGone)
	}
	a.verdicts.follow(now, core.BackendID{Pod: pod, Model: model})
	if checks.Pass() {
		a.signals.Changed(pod, model, core.PodReady)
	}
	if checks.Finding != verdict.Unanswered {
		a.inventory.Refresh(pod)
	}
	if checks.Finding == verdict.Closing {
		a.proxy.CloseIdleTo(a.inventory.Pod(pod))
	}
}
