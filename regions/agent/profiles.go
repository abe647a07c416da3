package agent

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

const profileRemedy = "Remove the model's profile from agent.models. The agent derives it from Triton's model configuration."

var errHiddenWeights = errors.New(`TensorRT-LLM's LLM API model does not report its weights, so streams are not resumed; ` +
	`name the weights in a parameter "model" in config.pbtxt, or set resume: on if they change only with the model's version`)

// profileBook combines the configured routes with the formats of Triton's models. It is safe for concurrent use.
type profileBook struct {
	log        *slog.Logger
	publish    func(map[core.ModelName]proxy.Route)
	choose     func(resume.Profile, []modelconfig.Format) (resume.Profile, string) // replaced in tests
	asksEngine bool                                                                // for token counts that resuming does not need

	mu       sync.Mutex
	settings map[core.ModelName]Model
	// formats has an entry for each model whose configuration was asked for. A model without pods keeps its last
	// formats, for the requests that wait or spill over.
	formats   map[core.ModelName]podFormats
	routes    map[core.ModelName]proxy.Route // as published, so never modified
	conflicts map[core.ModelName]string
}

type podFormats map[netip.AddrPort]modelconfig.Format

// setCatalog applies a catalog's settings, and forgets the pods and models that it lacks.
func (b *profileBook) setCatalog(c *catalog) {
	b.mu.Lock()
	defer b.mu.Unlock()
	kept := map[core.ModelName]podFormats{}
	for _, p := range c.Pods {
		for _, m := range p.Models {
			known := b.formats[m.Name]
			if known != nil && kept[m.Name] == nil {
				kept[m.Name] = podFormats{}
			}
			if f, ok := known[p.HTTP]; ok {
				kept[m.Name][p.HTTP] = f
			}
		}
	}
	for name, known := range b.formats {
		switch current, hasPods := kept[name]; {
		case !hasPods && c.settings[name].Name == "", len(current) > 0:
		default:
			kept[name] = known.withoutPods()
		}
	}
	b.settings, b.formats = c.settings, kept
	b.routes = make(map[core.ModelName]proxy.Route, len(c.settings))
	for name, m := range c.settings {
		b.routes[name] = m.Route
	}
	for name := range kept {
		b.routes[name] = b.chooseLocked(name)
	}
	maps.DeleteFunc(b.conflicts, func(name core.ModelName, _ string) bool { return kept[name] == nil })
	b.publish(b.routes)
	b.reportLocked()
}

// withoutPods returns one of the formats, under the zero address.
func (f podFormats) withoutPods() podFormats {
	if len(f) == 0 {
		return f
	}
	first := slices.MinFunc(slices.Collect(maps.Keys(f)), netip.AddrPort.Compare)
	return podFormats{{}: f[first]}
}

// record notes the format of a model on a pod. It is zero if it could not be read.
func (b *profileBook) record(at netip.AddrPort, name core.ModelName, f modelconfig.Format) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.formats[name] == nil {
		b.formats[name] = podFormats{}
	}
	known := b.formats[name]
	if !f.Described || known[at] == f {
		return
	}
	known[at] = f
	delete(known, netip.AddrPort{})
	if route := b.chooseLocked(name); route != b.routes[name] {
		b.log.Info("detected profile", "model", name, "profile", route.Profile.Name)
		b.routes = maps.Clone(b.routes)
		b.routes[name] = route
		b.publish(b.routes)
	}
	b.reportLocked()
}

// format returns what is known about a model on a pod, and whether any pod has been asked about the model.
func (b *profileBook) format(at netip.AddrPort, name core.ModelName) (f modelconfig.Format, asked bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.formats[name][at], b.formats[name] != nil
}

// chooseLocked returns a model's route, and notes any conflict.
func (b *profileBook) chooseLocked(name core.ModelName) proxy.Route {
	route := b.settings[name].Route
	chosen, why := b.choose(route.Profile, slices.Collect(maps.Values(b.formats[name])))
	if why == "" {
		delete(b.conflicts, name)
	} else if text := "the profile of " + string(name) + " is ignored, because " + why; text != b.conflicts[name] {
		b.conflicts[name] = text
		b.log.Warn("a model contradicts its profile", "model", name, "error", text, "remedy", profileRemedy)
	}
	chosen.Counted = chosen.Counted && b.asksEngine
	route.Profile = chosen
	return route
}

func (b *profileBook) reportLocked() {
	var err error
	if len(b.conflicts) > 0 {
		err = errors.New(strings.Join(slices.Sorted(maps.Values(b.conflicts)), "\n"))
	}
	diagnostics.Set(b.log, "profiles", diagnostics.Problem{Kind: diagnostics.Other, Title: "A model contradicts its profile", Remedy: profileRemedy}, err)
}

// Layout reads a model's configuration for package signals, and records its format.
func (r podReader) Layout(ctx context.Context, at netip.AddrPort, name core.ModelName) (modelconfig.Layout, error) {
	layout, err := r.Inventory.Layout(ctx, at, name)
	r.profiles.record(at, name, layout.Format)
	return layout, err
}

// These bound how much reading a new model's configuration delays a round of checks.
const (
	maxEarlyModels   = 16
	earlyReadTimeout = 500 * time.Millisecond
)

// check is a round of checks that reads a new model's configuration before it reports the model ready. The first
// requests would otherwise lack their profile, and a gRPC stream would lack it for as long as it stays open.
func (r podReader) check(ctx context.Context, pod core.Pod, report func(core.ModelName, core.ObservationKind)) {
	if !pod.HTTP.IsValid() || len(pod.Models) > maxEarlyModels {
		r.Check(ctx, pod, report)
		return
	}
	r.Check(ctx, pod, func(name core.ModelName, observed core.ObservationKind) {
		if _, asked := r.profiles.format(pod.HTTP, name); !asked && observed == core.SawReady {
			within, cancel := context.WithTimeout(ctx, earlyReadTimeout)
			defer cancel()
			_, _ = r.Layout(within, pod.HTTP, name) // package signals tries again, and logs the error
		}
		report(name, observed)
	})
}
