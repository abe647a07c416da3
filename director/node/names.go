package node

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/node/answers"
	"github.com/rhumb-lb/rhumb/director/node/statefile"
	"github.com/rhumb-lb/rhumb/regions"
)

// Built-in labels. [regions.ReservedLabel] keeps models and hosts from using them.
const (
	regionLabel = answers.RegionLabel
	routeLabel  = "route" // route.<zone> names the directors' redirector; <region>.route.<zone> names a region
	whyLabel    = "_why"  // TXT record that explains the client's decision
	apexLabel   = "@"     // the zone itself, in a Host
)

// reservedLabels lists the built-in labels that static records may not use.
var reservedLabels = []string{regionLabel, routeLabel, whyLabel}

// Host is a configured name under the zone: "@", which is the zone itself, or one or more labels.
type Host = director.Host

// MostPlaces is the maximum of Host.Places.
const MostPlaces = answers.MostPlaces

// labels maps DNS labels to models. A model keeps its label, so a new model never changes the meaning of a name.
type labels struct {
	byLabel map[string]regions.ModelName
	byModel map[regions.ModelName]string
	// refused holds the reason why a model has no label.
	refused map[regions.ModelName]string
	fixed   map[string]bool   // configured labels
	apex    regions.ModelName // model served at the apex
	ruled   map[string]bool   // labels that have routing rules
	places  map[string]int    // regions per A or AAAA answer, if more than one
}

// newLabels combines the configured hosts with the previously learned labels that do not conflict.
func newLabels(hosts []Host, before []statefile.Name) *labels {
	l := &labels{byLabel: map[string]regions.ModelName{}, byModel: map[regions.ModelName]string{}}
	for _, n := range before {
		l.byLabel[n.Label], l.byModel[n.Model] = n.Model, n.Label
	}
	l.configure(hosts)
	return l
}

// configure replaces the configured labels. It returns the models whose learned label is now configured for something
// else.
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
			l.apex = h.Model // the model also keeps its own label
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
			delete(l.byLabel, old) // a configured label replaces the learned one
		}
		l.byModel[h.Model] = h.Label
	}
	return lost
}

// learnt returns the labels learned from agents, sorted.
func (l *labels) learnt() []statefile.Name {
	var out []statefile.Name
	for _, label := range slices.Sorted(maps.Keys(l.byLabel)) {
		if !l.fixed[label] {
			out = append(out, statefile.Name{Label: label, Model: l.byLabel[label]})
		}
	}
	return out
}

// learn assigns each new model the label configured on its agents, or one derived from its name. It
// returns the models that were denied a label for the first time.
func (l *labels) learn(s regions.Snapshot) (refused []regions.ModelName) {
	for _, r := range s.Reports {
		for _, m := range r.Status.Models {
			if _, ok := l.byModel[m.Name]; ok || m.Name == regions.Apex {
				continue
			}
			label := cmp.Or(m.Host, m.Name.Label())
			if why := l.refuse(label); why == "" {
				l.byLabel[label], l.byModel[m.Name] = m.Name, label
				delete(l.refused, m.Name)
			} else if _, reported := l.refused[m.Name]; !reported {
				l.refused[m.Name] = why
				refused = append(refused, m.Name)
			}
		}
	}
	return refused
}

// forget drops the learned labels and refusals of models that are no longer in t.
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

// refuse returns the reason that a label is unavailable, or "".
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

// target is what a DNS name resolves to.
type target struct {
	model            regions.ModelName // if region is empty and route is false
	region           regions.ID
	route            bool // the directors' redirector
	why              bool // answer with a TXT record that explains the decision for model
	emptyNonTerminal bool
	host             string // the host whose rules apply, if any
	places           int    // regions per A or AAAA answer, if more than one
	srv              bool   // answer with SRV records
}

func (l *labels) targetFor(label string, m regions.ModelName) target {
	t := target{model: m, places: l.places[label]}
	if l.ruled[label] {
		t.host = label
	}
	return t
}

// markPrimaryHosts returns hosts with Speaks set on each model's primary host: the host named after the model, or
// the model's only host.
func markPrimaryHosts(hosts []Host) []Host {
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

// names maps every relative name in the zone to its target.
func (l *labels) names(t *director.Table, why bool) map[string]target {
	out := map[string]target{
		"":          l.targetFor(apexLabel, l.apex),
		routeLabel:  {route: true},
		regionLabel: {emptyNonTerminal: true},
	}
	for label, m := range l.byLabel {
		out[label] = l.targetFor(label, m)
		// The names between a host of several labels and the apex exist too (RFC 8020).
		for _, above, more := strings.Cut(label, "."); more; _, above, more = strings.Cut(above, ".") {
			if _, isHost := l.byLabel[above]; !isHost {
				out[above] = target{emptyNonTerminal: true}
			}
		}
	}
	for _, p := range t.Regions {
		out[string(p.ID)+"."+regionLabel] = target{region: p.ID}
		out[string(p.ID)+"."+routeLabel] = target{region: p.ID}
	}
	if why {
		for label, m := range l.byLabel {
			out[whyLabel+"."+label] = l.targetFor(label, m).asWhy()
		}
		out[whyLabel] = out[""].asWhy()
	}
	return out
}

// transport and services form the SRV names below each host (RFC 2782). Gateways serve both protocols on one port.
const transport = "_tcp"

var services = []string{"_triton-http", "_triton-grpc"}

// find looks up a name relative to the zone, including the SRV names below each host.
func (w *routingState) find(asked string) (name, bool) {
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
	n.srv, n.emptyNonTerminal = service, !service
	return n, true
}

// asWhy returns the _why variant of t.
func (t target) asWhy() target {
	t.why = true
	return t
}
