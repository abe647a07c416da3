package inventory

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/engines/modelstats"
)

// This file applies [core.Pod.ServeAs]. A pod's state has the pod's own names, and callers see only the served ones.

// stockEnsemble is what TensorRT-LLM's stock repository calls every LLM.
const stockEnsemble = "ensemble"

// renamedModel returns a pod's own name for pod.ServeAs, or "" if there is none or it is not known.
func renamedModel(pod *core.Pod, server *Server) core.ModelName {
	switch {
	case pod.ServeAs == "":
		return ""
	case pod.OwnName != "":
		return pod.OwnName
	case server.unlisted:
		return pod.ServeAs
	}
	switch bases := baseNames(server.Models); {
	case len(bases) == 1:
		return bases[0]
	case slices.Contains(bases, stockEnsemble):
		return stockEnsemble
	default:
		return ""
	}
}

func baseNames(models []engine.Model) (names []core.ModelName) {
	for _, m := range models {
		if m.Base == "" {
			names = append(names, m.Name)
		}
	}
	return names
}

// checkServeAs returns an error if pod.ServeAs cannot be served.
func checkServeAs(pod *core.Pod, server *Server) error {
	if pod.ServeAs == "" {
		return nil
	}
	if _, ok := wildcard(*pod); !ok && !namesOf(pod.Models)[pod.ServeAs] {
		return fmt.Errorf("serve_as names %s, which is not among the pod's configured models; add it to those", pod.ServeAs)
	}
	m, listed := server.Engine.Find(engine.Index(server.Models), renamedModel(pod, server))
	if isBase := listed && m.Base == ""; isBase || len(server.Models) == 0 || server.unlisted {
		return nil
	}
	return fmt.Errorf("set serve_as to OWN=%s, where OWN is one of the pod's models: %s", pod.ServeAs, roster.Summary(baseNames(server.Models)))
}

// ownName returns the pod's name for a model.
func (s *state) ownName(served core.ModelName) core.ModelName {
	if served != s.pod.ServeAs {
		return served
	}
	return renamedModel(&s.pod, &s.server)
}

// underServedName returns the state as it would be if the pod had only pod.ServeAs and its adapters.
func (s *state) underServedName() state {
	out, served := *s, s.pod.ServeAs
	if served == "" {
		return out
	}
	own := s.ownName(served)
	out.pod.OwnName, out.server.Models, out.server.Unread = own, nil, 0
	out.server.versions = withServedKey(s, s.server.versions)
	m, listed := s.server.Engine.Find(s.served, own)
	if isBase := listed && m.Base == ""; isBase || s.server.unlisted {
		m.Name = served
		out.server.Models = []engine.Model{m}
	}
	mayServe := map[core.ModelName]bool{core.AnyModel: true, served: own != ""}
	for _, adapter := range s.server.Models {
		if listed && adapter.Base == own && adapter.Name != served {
			adapter.Base, mayServe[adapter.Name] = served, true
			out.server.Models = append(out.server.Models, adapter)
		}
	}
	out.pod.Models = slices.DeleteFunc(slices.Clone(s.pod.Models), func(m core.PodModel) bool { return !mayServe[m.Name] })
	return out
}

// underOwnName converts a pod of the catalog, and the receiver of its results, for a round of checks.
func underOwnName(pod core.Pod, report func(core.ModelName, core.ObservationKind)) (core.Pod, func(core.ModelName, core.ObservationKind)) {
	served := pod.ServeAs
	if served == "" || len(pod.Models) == 0 {
		return pod, report
	}
	pod.Models = []core.PodModel{{Name: pod.OwnName}}
	return pod, func(_ core.ModelName, observed core.ObservationKind) { report(served, observed) }
}

// withServedKey returns byName, or a copy that has the renamed model under its served name.
func withServedKey[T any](s *state, byName map[core.ModelName]T) map[core.ModelName]T {
	own := renamedModel(&s.pod, &s.server)
	value, has := byName[own]
	if own == "" || !has {
		return byName
	}
	renamed := maps.Clone(byName)
	delete(renamed, own)
	renamed[s.pod.ServeAs] = value
	return renamed
}

// Statistics returns the page [modelstats.Path] of the Triton server at an address.
func (inv *Inventory) Statistics(ctx context.Context, at netip.AddrPort) ([]byte, error) {
	s := inv.at(at)
	body, _, err := inv.client.Fetch(ctx, at, modelstats.Path, "")
	if err != nil || s.pod.ServeAs == "" {
		return body, err
	}
	report, err := modelstats.Parse(body)
	if err != nil {
		return nil, err
	}
	own := s.ownName(s.pod.ServeAs)
	report.Models = slices.DeleteFunc(report.Models, func(m modelstats.Model) bool { return m.Name != own })
	for i := range report.Models {
		report.Models[i].Name = s.pod.ServeAs
	}
	return json.Marshal(report)
}
