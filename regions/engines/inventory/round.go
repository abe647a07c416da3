package inventory

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/probetimeout"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

// maxChecks is how many checks may hang at once without delaying others. Each holds a file descriptor.
const maxChecks = 256

// Timeouts bound the checks of a round. Both stretch for a pod that is far away, and while this process is starved of CPU.
type Timeouts struct {
	// Reach is for connecting to a pod, and for a model's readiness on a KServe port.
	Reach time.Duration
	// Answer is for the OpenAI and gRPC ports. Most OpenAI servers run one event loop, which a large prompt blocks.
	Answer time.Duration
}

// Check runs one round of health checks on a pod of the catalog, and reports each model's result as soon as it is
// known. Zero means inconclusive. Only a KServe port is asked about each model; all else is checked once.
//
// Every round opens new connections to the pod's main port, because a draining server keeps answering on old ones.
func (inv *Inventory) Check(ctx context.Context, pod core.Pod, report func(core.ModelName, core.ObservationKind)) {
	e := inv.entry(pod.ID)
	if e == nil {
		return
	}
	pod, report = underOwnName(pod, report)
	var passed []core.ModelName
	if pod.HTTP.IsValid() {
		passed = inv.checkKServe(ctx, e, pod, report)
	} else {
		passed = inv.checkOpenAI(ctx, e, pod, report)
	}
	if len(passed) == 0 {
		e.kept.close()
		return
	}
	if pod.HTTP.IsValid() {
		e.kept.open(ctx)
	}
	observed := core.SawReady
	if inv.portsAreDue(e) {
		observed = inv.within(ctx, pod.Addr(), inv.timeouts.Answer, func(ctx context.Context) core.ObservationKind { return inv.checkPorts(ctx, e, pod) })
	}
	for _, name := range passed {
		report(name, observed)
	}
}

// Presume reports the results that a pod's last findings suggest, and sends it nothing.
func (inv *Inventory) Presume(pod core.Pod, report func(core.ModelName, core.ObservationKind)) {
	s := inv.find(pod.ID)
	if !s.server.identified() {
		return
	}
	s.kept.close()
	for _, m := range pod.Models {
		_, has := s.server.Engine.Find(s.served, s.ownName(m.Name))
		mayHave := has || s.server.KServe || s.server.unlisted
		if mayHave && !s.server.rejectsKey {
			report(m.Name, core.SawReady)
		}
	}
}

// within runs a check of the pod at an address under a timeout, once fewer than maxChecks others are running.
func (inv *Inventory) within(ctx context.Context, at netip.AddrPort, timeout time.Duration, check func(context.Context) core.ObservationKind) core.ObservationKind {
	select {
	case <-ctx.Done():
		return 0
	case inv.checking <- struct{}{}:
	}
	defer func() { <-inv.checking }()
	ctx, cancel := probetimeout.WithTimeout(ctx, inv.stretch(at, timeout, requestsPerCheck))
	defer cancel()
	observed := check(ctx)
	if observed == 0 && probetimeout.Expired(ctx) {
		return core.SawTimeout
	}
	return observed
}

// kserveName returns the model name to use on the KServe port: the base model for an adapter, and
// otherwise the pod's own name for the model.
func (s *state) kserveName(name core.ModelName) core.ModelName {
	return cmp.Or(s.served.BaseOf(name), s.ownName(name))
}

// checkOpenAI checks that a pod without KServe is healthy and lists its models. It reports the models that fail, and
// returns the others. It reads the list in every round in which that is harmless and quick, because some engines answer
// a request for any model name, so a request sent to the wrong model would not fail.
func (inv *Inventory) checkOpenAI(ctx context.Context, e *entry, pod core.Pod, report func(core.ModelName, core.ObservationKind)) (passed []core.ModelName) {
	health := inv.within(ctx, pod.OpenAI, inv.timeouts.Answer, func(ctx context.Context) core.ObservationKind {
		if observed, conclusive := inv.checkWithoutList(ctx, e, pod); conclusive {
			return observed
		}
		list, err := inv.readList(ctx, inv.reacher, pod.OpenAI)
		if lacksList(err) && inv.findsListElsewhere(ctx, e) {
			list, err = inv.readList(ctx, inv.reacher, pod.OpenAI)
		}
		if lacksList(err) && inv.snapshot(e).server.unlisted {
			list, err = configuredList(&pod), nil
		}
		inv.recordList(e, list, err)
		s := inv.snapshot(e)
		// A router may pass this request to one of its workers, whose failure says nothing about the others.
		workerFailed := statusOf(err) >= 500 && s.survey.ok
		if err != nil && !workerFailed && !s.isTooFullToList(err) {
			return healthOf(err)
		}
		return inv.checkEngine(ctx, e, pod)
	})
	s := inv.snapshot(e)
	runs := &s.server.Engine
	for _, m := range pod.Models {
		_, has := runs.Find(s.listed, m.Name)
		if has {
			inv.report(e, "model "+string(m.Name), nil)
		}
		switch {
		case s.listIsFresh && !has:
			inv.report(e, "model "+string(m.Name), missingModel(m.Name, s.list.Models))
			report(m.Name, core.SawNotReady)
		case health != core.SawReady:
			report(m.Name, health)
		case s.survey.lacksWorkers(m.Name):
			report(m.Name, core.SawNotReady)
		default:
			passed = append(passed, m.Name)
		}
	}
	return passed
}

// checkWithoutList checks a pod whose list is not due, or is slow. It is not conclusive for any other.
func (inv *Inventory) checkWithoutList(ctx context.Context, e *entry, pod core.Pod) (_ core.ObservationKind, conclusive bool) {
	s := inv.snapshot(e)
	isDue := s.listIsDue(time.Now(), inv.requests(pod.ID))
	if isDue && !s.listPace.isSlow {
		return 0, false
	}
	switch observed, conclusive := inv.checkResponds(ctx, e, pod.OpenAI); {
	case !isDue, !conclusive, observed != core.SawReady:
		return observed, conclusive
	case s.listIsFresh:
		return inv.checkEngine(ctx, e, pod), true
	default: // it may have restarted with other models
		inv.Refresh(pod.ID)
		return 0, true
	}
}

// checkResponds checks that a server responds, without involving its engine. A 5xx status is not conclusive: it comes
// from a proxy whose server is down, or is how the server treats unknown paths.
func (inv *Inventory) checkResponds(ctx context.Context, e *entry, at netip.AddrPort) (_ core.ObservationKind, conclusive bool) {
	_, observed, err := inv.reacher.Fetch(ctx, at, engine.AbsentPath, "")
	if status := responseStatus(err); status != 0 {
		return core.SawReady, status < 500
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	e.listIsFresh = e.listIsFresh && mayOnlyBeBusy(observed)
	return observed, true
}

// mayOnlyBeBusy reports whether a failed check leaves open that the same server is still running.
func mayOnlyBeBusy(observed core.ObservationKind) bool {
	return observed == core.SawTimeout || observed == 0
}

// isTooFullToList reports whether a request for the model list has failed only because the engine is full.
func (s *state) isTooFullToList(err error) bool {
	words := s.server.Engine.ListRefusal
	return words != "" && engine.MeansFull(statusOf(err)) && strings.Contains(err.Error(), words)
}

// recordList keeps the result of reading a pod's model list, and has the pod inspected if the list has changed.
func (inv *Inventory) recordList(e *entry, list engine.List, err error) {
	s := inv.snapshot(e)
	if r := s.server.Engine.Router; err == nil && r != nil && r.ListsOneWorker {
		list, s.misses = s.list.Merge(list, s.misses, s.survey.mostWorkers())
	}
	changed := err == nil && !reflect.DeepEqual(list, s.list)
	// Asking again at once would add to the requests that wait for a busy server.
	isSlow := (s.server.Engine.MayBeInterrupted() || s.listPace.isSlow) && mayOnlyBeBusy(healthOf(err))
	isBusy := isSlow || s.isTooFullToList(err)
	keepsList := s.listIsFresh && isBusy
	inv.mu.Lock()
	defer inv.mu.Unlock()
	e.listIsFresh, e.infoIsFresh = err == nil || keepsList, false
	e.listAsked, e.misses = time.Now(), s.misses
	if err == nil {
		e.list = list // even an equal one, because the next comparison is quick if both are the cached list
	}
	if mayHaveOtherFlags := changed || err != nil && !mayOnlyBeBusy(healthOf(err)); mayHaveOtherFlags && e.contexts.areSeparate {
		e.contexts = slotContexts{}
		wakeup.Notify(inv.changed)
	}
	if changed {
		e.listed, e.inspected = engine.Index(list.Models), time.Time{}
	}
}

func missingModel(name core.ModelName, listed []engine.Model) error {
	var names []core.ModelName
	for _, m := range listed[:min(len(listed), 8)] {
		names = append(names, m.Name)
	}
	return fmt.Errorf("the pod does not list the model: want %q, found %q; "+
		"use the engine's name for the model, or set the pod's models or serve_as", name, names)
}

// identify returns a pod's state, after an inspection if none has succeeded yet.
func (inv *Inventory) identify(ctx context.Context, e *entry) state {
	if s := inv.snapshot(e); s.server.identified() {
		return s
	}
	return inv.update(ctx, e)
}

// findsListElsewhere identifies a pod that is not known yet, and reports whether it has a list at another path than usual.
func (inv *Inventory) findsListElsewhere(ctx context.Context, e *entry) bool {
	before := inv.snapshot(e)
	if before.server.identified() {
		return false
	}
	s := inv.update(ctx, e)
	return s.server.Engine.PathOf(engine.ModelsPath) != engine.ModelsPath
}

// checkEngine checks whether a pod's engine can serve, in the way that its row in the engine table describes.
func (inv *Inventory) checkEngine(ctx context.Context, e *entry, pod core.Pod) core.ObservationKind {
	s := inv.identify(ctx, e)
	if !s.server.identified() {
		return 0
	}
	if s.server.rejectsKey || s.server.lacksAPI {
		return core.SawNotReady
	}
	if path := s.server.Engine.HealthPath; path != "" {
		_, err := inv.get(ctx, pod.OpenAI, path)
		if statusOf(err) == http.StatusServiceUnavailable && s.server.Engine.UnreadyMeansPaused {
			return core.SawPaused
		}
		if s.server.unlisted {
			return inv.recordSignOfLife(e, err)
		}
		if err != nil {
			return healthOf(err)
		}
	}
	if !s.asleep {
		return core.SawReady
	}
	// An idle pod is scraped too rarely to notice promptly that it has woken.
	_, err := inv.Metrics(ctx, pod.Metrics)
	inv.report(e, "sleep gauge", err)
	if inv.snapshot(e).asleep {
		return core.SawPaused
	}
	return core.SawReady
}

// healthOf is sightOf for a health check. A pod that is too loaded for the check has said nothing about its health.
func healthOf(err error) core.ObservationKind {
	if status := statusOf(err); status == http.StatusTooManyRequests || status == engine.StatusOverloaded {
		return 0
	}
	return observationOf(err)
}

// reach is [Inventory.Dial] with the timeout for the first connection of a round, so that a lost host is detected
// sooner than a slow server.
func (inv *Inventory) reach(ctx context.Context, network, addr string) (net.Conn, error) {
	at, _ := netip.ParseAddrPort(addr) // dialWith reports the error
	return inv.dialWith(ctx, network, addr, func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := probetimeout.WithTimeout(ctx, inv.stretch(at, inv.timeouts.Reach, 1))
		defer cancel()
		conn, err := inv.dial(ctx, network, addr)
		if err != nil && probetimeout.Expired(ctx) {
			return nil, os.ErrDeadlineExceeded
		}
		return conn, err
	})
}
