package agent

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/status/backends"
	"github.com/rhumb-lb/rhumb/internal/status/overload"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// Backends lists the providers' models, one pod in rotation for each engine and model, and the pods that are left out.
func (a *Agent) Backends() backends.List {
	pods := a.pool.Pods()
	all := append(make([]backends.Backend, 0, len(pods)), a.providers.Backends()...)
	engines := a.enginesOf(a.catalog.Load().Pods)
	for _, p := range pods {
		if p.State.Takes() {
			all = append(all, backends.Backend{Model: string(p.Model), Pod: string(p.ID), Engine: engines[p.ID]})
		}
	}
	for i := range all {
		all[i].Region = string(a.opts.Region)
	}
	slices.SortStableFunc(all, backends.Compare)
	list := backends.List{Backends: slices.CompactFunc(all, backends.Alike), LeftOut: a.leftOut(pods), Fields: a.fields.Names()}
	list.MixedWeights = a.namesUnder(a.access.Load()).DifferingWeights(core.Snapshot{})
	report := a.proxy.Pressure()
	access := a.access.Load()
	report.SubjectClaims = access.subjectClaims
	report.Caps = capsOf(access.policy.Keys, report.Models)
	list.Pressure = []overload.Report{report}
	if err := a.catalog.Load().Excess.Err(); err != nil {
		list.Warnings = []string{fmt.Sprintf("%s: %v; %s", a.opts.Region, err, roster.ExcessRemedy)}
	}
	return list
}

// capsOf returns the caps of the keys that use the models. keys may be nil.
func capsOf(keys *keyring.Ring, models []overload.Model) map[string]overload.Cap {
	if keys == nil {
		return nil
	}
	caps := map[string]overload.Cap{}
	for _, m := range models {
		for _, holder := range m.Keys {
			switch key := keys.Named(holder.ID); {
			case key == nil:
			case key.UserFrom != "":
				caps[key.ID] = overload.Cap{PerUser: true, Present: int(key.UserLimits.ConcurrentStreams)}
			default:
				caps[key.ID] = overload.Cap{Present: int(key.Limits.ConcurrentStreams)}
			}
		}
	}
	return caps
}

// probeBackend serves [backends.ProbePath].
func (a *Agent) probeBackend(r *http.Request) (any, error) {
	var p backends.Probe
	if err := admin.Read(r, &p); err != nil {
		return nil, err
	}
	if !p.IsValid() {
		return nil, admin.Invalid("want the path of an API for inference, like %s", backends.ChatPath)
	}
	ctx, cancel := context.WithTimeout(r.Context(), backends.ProbeTimeout)
	defer cancel()
	send := a.inventory.Probe
	if p.Provider != "" {
		send = a.providers.Probe
	}
	body, reply := send(ctx, p)
	for event := range bytes.SplitSeq(body, []byte("data:")) {
		var m meter.Meter
		m.Body(event)
		reply.Counted = reply.Counted || m.Reported().Input > 0
	}
	reply.Resumes = p.Provider == "" && a.resumesStreams(core.PodID(p.Pod), core.ModelName(p.Model))
	return reply, nil
}

// resumesStreams reports whether a pod's chats could go on elsewhere, or its generate streams if it has no chats.
func (a *Agent) resumesStreams(pod core.PodID, model core.ModelName) bool {
	route, name := a.proxy.RouteOf(model), a.engine(pod)
	reading, _ := a.signals.Reading(pod, model)
	continues := route.Profile.Name != ""
	if name != "" {
		continues = engine.Named(name).Resumes(engine.ChatAPI, route.Profile.Name == resume.OpenAI().Name)
	}
	return continues && !route.NoResume && reading.Facts.Fingerprint != (core.Fingerprint{})
}
