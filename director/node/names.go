package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/regions"
)

// The zone's own labels. [regions.ReservedLabel] keeps models and hosts off them.
const (
	regionLabel = answers.RegionLabel
	routeLabel  = "route" // route.<zone> is the directors' redirector, <region>.route.<zone> that region
	whyLabel    = "_why"  // TXT: who decided what for the asker
	apexLabel   = "@"     // the zone itself, in a Host
)

// Host is a configured name under the zone: "@", which is the zone itself, or a label.
type Host = director.Host

// MostPlaces is the most that a host's Places can be.
const MostPlaces = answers.MostPlaces

// labels are the zone's names for services. A label that a model got stays
// with it, so that a name never changes its meaning because another model
// appears.
type labels struct {
	byLabel map[string]regions.ModelName
	byModel map[regions.ModelName]string
	refused map[regions.ModelName]string // why a model is not served by name
	fixed   map[string]bool              // labels of the configuration
	apex    regions.ModelName            // what the zone itself stands for
	ruled   map[string]bool              // labels whose clients go by rules of their own
	places  map[string]int               // how many regions A and AAAA records of a label name, if not one
}

// newLabels are those of the configuration, and of those that were learnt before
// what does not collide with them.
func newLabels(hosts []Host, before []statefile.Name) *labels {
	l := &labels{byLabel: map[string]regions.ModelName{}, byModel: map[regions.ModelName]string{}}
	for _, n := range before {
		l.byLabel[n.Label], l.byModel[n.Model] = n.Model, n.Label
	}
	l.configure(hosts)
	return l
}

// configure replaces the labels of the configuration. What was learnt stays where
// no host of the zone has the label; the models that lost theirs are returned.
func (l *labels) configure(hosts []Host) (lost []regions.ModelName) {
	for label := range l.fixed {
		delete(l.byModel, l.byLabel[label])
		delete(l.byLabel, label)
	}
	l.fixed, l.refused, l.apex = map[string]bool{}, map[regions.ModelName]string{}, regions.Apex
	l.ruled, l.places = map[string]bool{}, map[string]int{}
	for _, h := range hosts {
		if h.Ruled() {
			l.ruled[h.Label] = true
		}
		if h.Places > 1 {
			l.places[h.Label] = h.Places
		}
		if h.Label == apexLabel {
			l.apex = h.Model // which goes on having a name of its own
			continue
		}
		if m, taken := l.byLabel[h.Label]; taken && m != h.Model {
			delete(l.byModel, m)
			lost = append(lost, m)
		}
		l.byLabel[h.Label], l.fixed[h.Label] = h.Model, true
		if h.Model == regions.Apex {
			continue
		}
		if old, ok := l.byModel[h.Model]; ok && old != h.Label && !l.fixed[old] {
			delete(l.byLabel, old) // a model has one label: the configured one
		}
		l.byModel[h.Model] = h.Label
	}
	return lost
}

// learnt are the labels that no configuration gives, sorted.
func (l *labels) learnt() []statefile.Name {
	var out []statefile.Name
	for _, label := range slices.Sorted(maps.Keys(l.byLabel)) {
		if !l.fixed[label] {
			out = append(out, statefile.Name{Label: label, Model: l.byLabel[label]})
		}
	}
	return out
}

// learn gives every model of the snapshot that has no label yet the one its
// agents configured, else the one its name makes, and returns the models that
// were refused one for the first time.
func (l *labels) learn(s regions.Snapshot) (refused []regions.ModelName) {
	for _, r := range s.Reports {
		for _, m := range r.Status.Models {
			if _, ok := l.byModel[m.Name]; ok || m.Name == regions.Apex {
				continue
			}
			label := m.Host
			if label == "" {
				label = m.Name.Label()
			}
			if why := l.refuse(label); why == "" {
				l.byLabel[label], l.byModel[m.Name] = m.Name, label
				delete(l.refused, m.Name)
			} else if _, told := l.refused[m.Name]; !told {
				l.refused[m.Name] = why
				refused = append(refused, m.Name)
			}
		}
	}
	return refused
}

// forget gives up the learnt labels of models that the table does not have any
// more, and what was said of models that were refused one.
func (l *labels) forget(t *director.Table) {
	gone := func(m regions.ModelName) bool { return t.Services[m] == nil }
	for label, m := range l.byLabel {
		if !l.fixed[label] && gone(m) {
			delete(l.byLabel, label)
			delete(l.byModel, m)
		}
	}
	maps.DeleteFunc(l.refused, func(m regions.ModelName, _ string) bool { return gone(m) })
}

// refuse says why a model can't have a label, empty if it can.
func (l *labels) refuse(label string) (why string) {
	use := regions.ReservedLabel(label)
	other, taken := l.byLabel[label]
	switch {
	case label != regions.ModelName(label).Label():
		return fmt.Sprintf("the host %q configured on its agent is not a DNS label", label)
	case label == "":
		return "its name has no letter or digit: configure a host for it"
	case use != "":
		return fmt.Sprintf("the label %s is reserved for %s: configure a host for it", label, use)
	case taken && other == regions.Apex:
		return fmt.Sprintf("the label %s is a host of the zone: configure another host for it", label)
	case taken:
		return fmt.Sprintf("the label %s is already used by model %s: configure a host for one of them", label, other)
	default:
		return ""
	}
}

// target is what a name stands for.
type target struct {
	model   regions.ModelName // if region is empty and route is false
	region  regions.ID
	route   bool   // the directors' redirector
	why     bool   // the decision for model, as TXT
	nothing bool   // only names below exist
	host    string // whose rules hold, if there are some
	places  int    // how many regions A and AAAA records name, if not one
	srv     bool   // the same by SRV records
}

// asked is what a label stands for.
func (l *labels) asked(label string, m regions.ModelName) target {
	t := target{model: m, places: l.places[label]}
	if l.ruled[label] {
		t.host = label
	}
	return t
}

// speaking marks those hosts that speak for their models: the one that is called as the model
// is, or the only one that a model has.
func speaking(hosts []Host) []Host {
	out, count := slices.Clone(hosts), map[regions.ModelName]int{}
	for i := range out {
		if out[i].Label != apexLabel {
			count[out[i].Model]++
		}
	}
	for i := range out {
		h := &out[i]
		h.Speaks = h.Model != regions.Apex && h.Label != apexLabel && (count[h.Model] == 1 || h.Label == h.Model.Label())
	}
	return out
}

// names maps every relative name under the zone to what it stands for.
func (l *labels) names(t *director.Table, why bool) map[string]target {
	out := map[string]target{
		"":          l.asked(apexLabel, l.apex),
		routeLabel:  {route: true},
		regionLabel: {nothing: true},
	}
	for label, m := range l.byLabel {
		out[label] = l.asked(label, m)
	}
	for _, p := range t.Regions {
		out[string(p.ID)+"."+regionLabel] = target{region: p.ID}
		out[string(p.ID)+"."+routeLabel] = target{region: p.ID}
	}
	if why {
		for label, m := range l.byLabel {
			out[whyLabel+"."+label] = l.asked(label, m).asWhy()
		}
		out[whyLabel] = out[""].asWhy()
	}
	return out
}

// transport is where services' names stand (RFC 2782), and services those that a host has: all
// gateways take both at one port.
const transport = "_tcp"

var services = []string{"_triton-http", "_triton-grpc"}

// find is what a name means, relative to the zone. Below each host its services have names.
func (w *world) find(asked string) (name, bool) {
	if n, ok := w.names[asked]; ok || !strings.HasPrefix(asked, "_") {
		return n, ok
	}
	first, host, _ := strings.Cut(asked, ".")
	service := slices.Contains(services, first)
	if service {
		first, host, _ = strings.Cut(host, ".")
	}
	n, ok := w.names[host]
	if !ok || first != transport || n.why || n.service == nil {
		return name{}, false
	}
	n.srv, n.nothing = service, !service
	return n, true
}

// asWhy is the same to be explained.
func (t target) asWhy() target {
	t.why = true
	return t
}
