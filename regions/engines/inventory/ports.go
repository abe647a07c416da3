package inventory

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/transport/grpcunary"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// portState is the history of a secondary port: the gRPC port, or the OpenAI
// port of a pod that also serves KServe.
//
// The failure of a port that has worked takes the pod out of rotation. A port
// that has never worked is only left unused, because a Service may name ports
// on which its pods do not listen.
type portState uint8

const (
	portUntried portState = iota
	portWorked
	portUnused
)

// portsEvery is how often the secondary ports of a healthy pod are probed.
const portsEvery = 2 * time.Second

// portsAreDue reports whether to check a pod's secondary ports.
func (inv *Inventory) portsAreDue(e *entry) bool {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	return time.Since(e.checked) >= portsEvery
}

// checkPorts checks a pod's secondary ports.
func (inv *Inventory) checkPorts(ctx context.Context, e *entry, pod core.Pod) core.ObservationKind {
	s := inv.snapshot(e)
	for _, f := range [...]core.Frontend{core.GRPC, core.OpenAI} {
		if !pod.At(f).IsValid() || pod.At(f) == pod.Addr() || s.ports[f] == portUnused {
			continue
		}
		err := inv.ping(ctx, &s, f)
		if link.Scarce(err) || errors.Is(context.Cause(ctx), context.Canceled) {
			return 0
		}
		if inv.recordPort(e, f, err) == portWorked && err != nil {
			return observationOf(err)
		}
		if ctx.Err() != nil {
			return core.SawReady // a port that never worked timed out; the next probe skips it
		}
	}
	inv.mu.Lock()
	defer inv.mu.Unlock()
	e.checked = time.Now()
	return core.SawReady
}

// recordPort records the result of a ping and returns the port's new state.
func (inv *Inventory) recordPort(e *entry, f core.Frontend, err error) portState {
	inv.report(e, f.String()+" port", err)
	inv.mu.Lock()
	defer inv.mu.Unlock()
	old := e.ports[f]
	if err == nil {
		e.ports[f] = portWorked
	} else if old == portUntried {
		e.ports[f] = portUnused
	}
	if err != nil && e.pod.FindPorts { // the server may have restarted without the port
		e.inspected = time.Time{}
	}
	if (old == portUnused) != (e.ports[f] == portUnused) {
		wakeup.Notify(inv.changed)
		e.inspected = time.Time{}
	}
	return e.ports[f]
}

// reopen pings a pod's unused ports and puts those that respond into use.
func (inv *Inventory) reopen(ctx context.Context, e *entry) {
	inv.mu.RLock()
	ports := e.ports
	inv.mu.RUnlock()
	for f, port := range ports {
		if port != portUnused {
			continue
		}
		s := inv.snapshot(e)
		ctx, cancel := inv.withTimeout(ctx, s.pod.Addr(), inspectTimeout, 1)
		if inv.ping(ctx, &s, core.Frontend(f)) == nil {
			inv.recordPort(e, core.Frontend(f), nil)
		}
		cancel()
	}
}

// ping checks that a secondary port responds. A 4xx status counts as a response: Triton's OpenAI
// frontend returns one while any model on the pod is loading.
func (inv *Inventory) ping(ctx context.Context, s *state, f core.Frontend) error {
	if f == core.GRPC {
		settings := func(w io.Writer, r *bufio.Reader, isNew bool) (bool, error) {
			return true, grpcunary.ExchangeSettings(w, r, isNew)
		}
		if inv.onKept(ctx, s, f, settings) {
			return nil
		}
		return inv.pingGRPC(ctx, s.pod.GRPC)
	}
	path := cmp.Or(s.server.Engine.HealthPath, engine.AbsentPath)
	if status, _ := inv.getKept(ctx, s, path); status == http.StatusOK || status/100 == 4 {
		return nil
	}
	_, err := inv.get(ctx, s.pod.OpenAI, path)
	if statusOf(err)/100 == 4 {
		return nil
	}
	return err
}

// pingGRPC checks that the server starts an HTTP/2 connection (RFC 9113, section 3.4). Unlike an
// RPC, this works even if Triton restricts access to its APIs.
func (inv *Inventory) pingGRPC(ctx context.Context, at netip.AddrPort) error {
	const frameType = 3 // offset in a frame header
	conn, err := inv.Dial(ctx, "tcp", at.String())
	if err != nil {
		return &requestError{transportObservation(ctx, err, core.SawRefused), err}
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	var header [len(grpcunary.EmptySettings)]byte
	if _, err = io.WriteString(conn, grpcunary.Preface+grpcunary.EmptySettings); err == nil {
		_, err = io.ReadFull(conn, header[:])
	}
	if err != nil {
		return &requestError{transportObservation(ctx, err, core.SawClosed), err}
	}
	if header[frameType] != grpcunary.EmptySettings[frameType] {
		return fmt.Errorf("%s does not speak HTTP/2", core.PlainAddr(at))
	}
	return nil
}

// transportSight converts the error of a network operation to a health observation. It returns
// failed for any error other than a timeout, a cancellation or a lack of local resources.
func transportObservation(ctx context.Context, err error, failed core.ObservationKind) core.ObservationKind {
	switch {
	case errors.Is(ctx.Err(), context.Canceled), link.Scarce(err):
		return 0
	case link.TimedOut(err):
		return core.SawTimeout
	default:
		return failed
	}
}
