package inventory

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file asks a KServe port which models are ready.

const (
	// Up to maxSeparate models are asked about at once, each on its own connection. More share one.
	maxSeparate = 4

	// A shared connection has sharedWait, plus sharedWaitPerModel for each response. The models that are left then get
	// their own connections and timeouts, so that a slow model or a distant pod delays a round only that long.
	sharedWait         = 100 * time.Millisecond
	sharedWaitPerModel = 2 * time.Millisecond

	// maxSeparateAfterShared bounds those connections. Hundreds at once would keep a slow pod from responding to any.
	maxSeparateAfterShared = 2 * modelsPerRound

	// batchTime is how long a round may begin further batches of those connections. It delays the round's results.
	batchTime = 2 * sharedWait

	// maxReadyBytes bounds the response for one model on a shared connection.
	maxReadyBytes = 64 << 10

	livePath = "/v2/health/live"
)

// readiness is one round of checks on a KServe port.
type readiness struct {
	inv    *Inventory
	e      *entry
	at     netip.AddrPort
	report func(core.ModelName, core.ObservationKind)
	// isCrowded means that the pod has too many models to ask about each while it does not respond.
	isCrowded bool
	down      core.ObservationKind // how such a pod has failed to respond, or 0

	mu             sync.Mutex
	passed, failed []core.ModelName
}

// checkKServe reports the models that are not ready, and returns the others. Ready models take turns to be asked about,
// but if one of them fails, all are.
func (inv *Inventory) checkKServe(ctx context.Context, e *entry, pod core.Pod, report func(core.ModelName, core.ObservationKind)) []core.ModelName {
	inv.mu.RLock()
	last, index := e.turns, e.server.index
	inv.mu.RUnlock()
	p := last.next(pod.Models, index)
	r := &readiness{inv: inv, e: e, at: pod.HTTP, report: report, isCrowded: len(pod.Models) > modelsPerRound}
	postponed := r.ask(ctx, p.due)
	if p.doubtsReady(r.failed) {
		p.ready = r.ask(ctx, p.ready)
	}
	for _, name := range p.unloaded {
		report(name, core.SawNotReady)
	}
	next := turns{ready: slices.Concat(p.ready, r.passed), failed: slices.Concat(postponed, p.unloaded, r.failed)}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	e.turns = next
	return next.ready
}

// record notes a model's result, and reports it unless the model is ready.
func (r *readiness) record(name core.ModelName, observed core.ObservationKind) {
	if observed != core.SawReady {
		r.report(name, observed)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if observed == core.SawReady {
		r.passed = append(r.passed, name)
	} else {
		r.failed = append(r.failed, name)
	}
}

// ask records the results for the models, and returns those that must wait for another round.
func (r *readiness) ask(ctx context.Context, names []core.ModelName) (postponed []core.ModelName) {
	if len(names) > maxSeparate && r.down == 0 {
		names = names[r.askOnOneConnection(ctx, names):]
	}
	if !r.isCrowded {
		r.askSeparately(ctx, names)
		return nil
	}
	for began := time.Now(); len(names) > 0 && r.down == 0; {
		batch, failed := names[:min(len(names), maxSeparateAfterShared)], len(r.failed)
		r.down, names = r.askWithLiveness(ctx, batch), names[len(batch):]
		// Models that stay unready would take these connections in every round.
		mostPassed := 2*(len(r.failed)-failed) < len(batch)
		if !mostPassed || time.Since(began) >= batchTime {
			break
		}
	}
	if r.down == 0 {
		return names
	}
	for _, name := range names {
		r.record(name, r.down)
	}
	return nil
}

// askWithLiveness is askSeparately. It returns the way in which the server as a whole fails to respond, or 0.
func (r *readiness) askWithLiveness(ctx context.Context, names []core.ModelName) (down core.ObservationKind) {
	var live sync.WaitGroup
	live.Go(func() {
		down = r.inv.within(ctx, r.at, r.inv.timeouts.Reach, func(ctx context.Context) core.ObservationKind {
			_, observed, _ := r.inv.client.Fetch(ctx, r.at, livePath, "")
			return observed
		})
	})
	passed := len(r.passed)
	r.askSeparately(ctx, names)
	live.Wait()
	if responds := down == core.SawReady || down == core.SawNotReady; responds || len(r.passed) > passed {
		return 0
	}
	return down
}

// askSeparately asks about each model on a new connection, all at once.
func (r *readiness) askSeparately(ctx context.Context, names []core.ModelName) {
	var all sync.WaitGroup
	defer all.Wait()
	for i, name := range names {
		if i < len(names)-1 {
			all.Go(func() { r.record(name, r.askAbout(ctx, name)) })
		} else {
			r.record(name, r.askAbout(ctx, name)) // a new goroutine would have to grow its stack
		}
	}
}

// askAbout asks whether a model is ready, on a new connection.
func (r *readiness) askAbout(ctx context.Context, name core.ModelName) core.ObservationKind {
	name = r.kserveName(name)
	return r.inv.within(ctx, r.at, r.inv.timeouts.Reach, func(ctx context.Context) core.ObservationKind {
		observed, _, err := r.inv.client.ModelReady(ctx, r.at, name)
		if err == nil || deniesAccess(statusOf(err)) || errors.Is(err, errHandshake) {
			r.inv.report(r.e, "access", err)
		}
		return observed
	})
}

func deniesAccess(status int) bool {
	return status == http.StatusUnauthorized || status == http.StatusForbidden
}

func (r *readiness) kserveName(name core.ModelName) core.ModelName {
	r.inv.mu.RLock()
	defer r.inv.mu.RUnlock()
	return r.e.kserveName(name)
}

// askOnOneConnection asks about the models in order on a new connection, and returns how many results it has recorded.
// It stops at anything but a timely response, which it leaves to a separate request to explain.
func (r *readiness) askOnOneConnection(ctx context.Context, names []core.ModelName) (answered int) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	deadline := time.Now().Add(sharedWait)
	timer := time.AfterFunc(sharedWait, cancel)
	defer timer.Stop()
	conn, err := r.inv.Dial(ctx, "tcp", r.at.String())
	if err != nil {
		return 0
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	limited := &io.LimitedReader{R: conn}
	w, reader := bufio.NewWriter(conn), bufio.NewReader(limited)
	for i, name := range names {
		limited.N = maxReadyBytes
		model := string(r.kserveName(name))
		target := &url.URL{Host: r.at.String(), Path: "/v2/models/" + model + "/ready", RawPath: "/v2/models/" + url.PathEscape(model) + "/ready"}
		res, _, err := r.inv.getOn(w, reader, target)
		switch {
		case err != nil, res.StatusCode < http.StatusOK, i == 0 && deniesAccess(res.StatusCode):
			return i
		case res.StatusCode == http.StatusOK:
			r.inv.report(r.e, "access", nil)
			r.record(name, core.SawReady)
		default:
			r.record(name, core.SawNotReady)
		}
		if res.Close {
			return i + 1
		}
		deadline = deadline.Add(sharedWaitPerModel)
		timer.Reset(min(time.Until(deadline), sharedWait))
	}
	return len(names)
}
