// Package discovery finds a region's pods. A [Source] emits complete sets
// rather than changes, so a lost or repeated update cannot leave a stale pod
// behind. An unavailable source emits nothing; it never empties the set.
//
// servers.go tells apart the backends at one address. Pass such an address through core.PlainAddr before dialing or showing it.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Source reports the current set of a region's pods.
type Source interface {
	// Run emits the pod set at startup and on every change, from one goroutine.
	// Each set passes [Validate], unless a host name leads to another pod's address, which
	// [Union] counts once. The set is owned by the receiver and replaces the
	// previous one. Run returns nil when ctx is canceled, or an error on
	// permanent failure.
	Run(ctx context.Context, emit func([]core.Pod)) error
	// Report gives the source a logger and metrics. Call it before Run.
	Report(log *slog.Logger, m *Metrics)
	// LetSleep keeps the source from connecting to a pod, which could wake it. Call it before Run.
	LetSleep()
	// LeftOut returns the reason for each pod whose host name has not led to an address.
	LeftOut() map[core.PodID]string
}

// Validate returns the problems in a pod set, each with the pod's position. An
// empty set is valid, since a pool may be scaled to zero.
//
// Two pods may share an address only if they differ in their paths or host names. Otherwise their slots
// would be counted twice, and the server would get twice the load it can handle.
func Validate(pods []core.Pod) error {
	var errs []error
	ids := make(map[core.PodID]int, len(pods))
	at := make(servers, len(pods))
	for i, p := range pods {
		bad := func(format string, args ...any) {
			errs = append(errs, fmt.Errorf("pod %d (%q): %s", i+1, string(p.ID), fmt.Sprintf(format, args...)))
		}
		if p.ID == "" {
			bad("no ID; give each pod a name that is unique in its region")
		} else if first, ok := ids[p.ID]; ok {
			bad("pod %d has the same ID; give each pod a name that is unique in its region", first+1)
		} else {
			ids[p.ID] = i
		}
		if err := validateAddresses(p); err != nil {
			bad("%v", err)
		} else if other, ok := at.find(&p); ok {
			bad("pod %q has the same HTTP address %s; list each server once, with all of its models", string(other), p.Addr())
		} else {
			at.add(&p)
		}
		if err := validatePath(p.Path); err != nil {
			bad("%v", err)
		}
		if p.Engine != "" {
			if err := validateEngine(p.Engine); err != nil {
				bad("%v", err)
			}
		}
		if err := validateModels(p.Models); err != nil {
			bad("%v", err)
		}
	}
	return errors.Join(errs...)
}

// validateAddresses returns an error for the first address that cannot be
// dialed. The HTTP or the OpenAI address is required. The OpenAI port may also
// serve HTTP and metrics.
func validateAddresses(p core.Pod) error {
	type address struct {
		name     string
		addr     netip.AddrPort
		required bool
	}
	all := [...]address{{"HTTP", p.HTTP, !p.OpenAI.IsValid()}, {"GRPC", p.GRPC, false}, {"OpenAI", p.OpenAI, false}, {"metrics", p.Metrics, false}}
	for i, a := range all {
		switch {
		case a.addr == netip.AddrPort{} && !a.required:
			continue
		case !a.addr.IsValid():
			return fmt.Errorf("no %s address; set it to the address and port of the inference server, like 10.0.0.7:8000", a.name)
		case a.addr.Port() == 0 || a.addr.Addr().IsUnspecified():
			return fmt.Errorf("%s address %s cannot be dialed; use the pod's own IP address and a nonzero port", a.name, a.addr)
		}
		for _, b := range all[:i] {
			if a.addr == b.addr && (a.addr != p.OpenAI || a.addr == p.GRPC) {
				// Reject a port that is given for two protocols. Probing the metrics
				// port by mistake would go unnoticed, because it returns 200 for any
				// path.
				return fmt.Errorf("%s and %s addresses are both %s; by default Triton serves HTTP at port "+
					"8000, gRPC at 8001, metrics at 8002 and OpenAI at 9000", b.name, a.name, a.addr)
			}
		}
	}
	return nil
}

// validateModels returns the first problem in a pod's model list.
func validateModels(models []core.PodModel) error {
	if len(models) == 0 {
		return errors.New("no models; list each model that the pod may serve, with its slots")
	}
	seen := make(map[core.ModelName]bool, len(models))
	for _, m := range models {
		switch {
		case m.Name == "":
			return errors.New("a model has no name; use the name that the engine serves it under")
		case seen[m.Name]:
			return fmt.Errorf("model %q is listed twice", string(m.Name))
		case m.Slots < 0:
			return fmt.Errorf("model %q has %d slots; set how many sequences the pod runs at a time, or 0 if that is not known", string(m.Name), m.Slots)
		}
		seen[m.Name] = true
	}
	return nil
}
