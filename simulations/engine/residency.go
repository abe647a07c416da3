package engine

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations"
)

// serviceName is the name that a load's clients look up.
type serviceName struct {
	model core.ModelName
	host  string // label of the name if it is bound to a geography, or else empty
}

func (w *World) nameOf(l *simulations.Load) serviceName {
	name := serviceName{model: l.Model}
	if w.usesZoneName() {
		name.model = core.Apex
	}
	if l.Geography != "" {
		name.host = l.Geography + "." + string(name.model)
	}
	return name
}

// usesZoneName reports whether clients look up one name for all models. The redirector and rhumb connect see each
// request's model, whatever the name.
func (w *World) usesZoneName() bool {
	sdk := &w.drill.Clients.SDK
	return sdk.Name == "zone" && sdk.By == "dns" && w.native() && !w.usesConnect()
}

// boundHosts returns the directors' rules for the names of the loads that have a geography.
func (w *World) boundHosts() (hosts []director.Host) {
	for i := range w.drill.Load {
		l := &w.drill.Load[i]
		name := w.nameOf(l)
		if name.host != "" && !slices.ContainsFunc(hosts, func(h director.Host) bool { return h.Label == name.host }) {
			hosts = append(hosts, director.Host{Label: name.host, Model: name.model, Geographies: []string{l.Geography}})
		}
	}
	return hosts
}

// noteRegion reports that the request's prompt has reached a region. A real gateway refuses a request from another
// geography. A simulated one does not, so that the mistake of a director or a peer shows.
func (q *request) noteRegion(region int) {
	if notify := q.w.observer.Reached; notify != nil {
		notify(q.id, q.load.spec, q.w.regions[region].spec)
	}
}
