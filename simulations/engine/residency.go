package engine

import (
	"slices"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
)

// serviceName is the name that a load's clients look up.
type serviceName struct {
	model regions.ModelName
	host  string // label of the name if it is bound to a geography, or else empty
}

func nameOf(l *simulations.Load) serviceName {
	if l.Geography == "" {
		return serviceName{model: l.Model}
	}
	return serviceName{l.Model, l.Geography + "." + string(l.Model)}
}

// boundHosts returns the directors' rules for the names of the loads that have a geography.
func boundHosts(d *simulations.Drill) (hosts []director.Host) {
	for i := range d.Load {
		l := &d.Load[i]
		label := nameOf(l).host
		if label != "" && !slices.ContainsFunc(hosts, func(h director.Host) bool { return h.Label == label }) {
			hosts = append(hosts, director.Host{Label: label, Model: l.Model, Geographies: []string{l.Geography}})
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
