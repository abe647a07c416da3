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
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
)

// Built-in labels. [core.ReservedLabel] keeps models and hosts from using them.
const (
	regionLabel = answers.RegionLabel
	routeLabel  = "route" // route.<zone> names the directors' redirector; <region>.route.<zone> names a region
	whyLabel    = "_why"  // TXT record that explains the client's decision
	apexLabel   = "@"     // the zone itself, in a Host
)

// reservedLabels lists the built-in labels that static records may not use.
var reservedLabels = []string{regionLabel, routeLabel, whyLabel}

// labels maps DNS labels to models. A model keeps its label, so a new model never changes the meaning of a name.
type labels struct {
	byLabel map[string]core.ModelName
	byModel map[core.ModelName]string
	// refused holds the reason why a model has no label.
	refused map[core.ModelName]string
	fixed   map[string]bool // configured labels
	apex    core.ModelName  // model served at the apex
	ruled   map[string]bool // labels that have routing rules
	places  map[string]int  // regions per A or AAAA answer, if more than one

	// These fields spare a plan that has the names of the last one any work per name.
	view    *roster.View
	planned []core.ModelName
	copied  *labelCopy // nil after a change
}

// labelCopy is an immutable copy of the labels.
type labelCopy struct {
	byLabel map[string]core.ModelName
	learnt  []statefile.Name // learned from agents, sorted
}

// newLabels combines the configured hosts with the previously learned labels that do not conflict.
func newLabels(hosts []director.Host, before []statefile.Name) *labels {
	l := &labels{byLabel: map[string]core.ModelName{}, byModel: map[core.ModelName]string{}}
	for _, n := range before {
		l.byLabel[n.Label], l.byModel[n.Model] = n.Model, n.Label
	}
	l.configure(hosts)
	return l
}

// configure replaces the configured labels. It returns the models whose learned label is now configured for something
// else.
func (l *labels) configure(hosts []director.Host) (lost []core.ModelName) {
	for label := range l.fixed {
		delete(l.byModel, l.byLabel[label])
		delete(l.byLabel, label)
	}
	l.fixed, l.refused, l.apex = map[string]bool{}, map[core.ModelName]string{}, core.Apex
	l.view, l.planned, l.copied = nil, nil, nil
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
		if h.Model == core.Apex {
			continue
		}
		if old, ok := l.byModel[h.Model]; ok && old != h.Label && !l.fixed[old] {
			delete(l.byLabel, old) // a configured label replaces the learned one
		}
		l.byModel[h.Model] = h.Label
	}
	return lost
}

// current returns a copy of the labels. It is the same object while they do not change.
func (l *labels) current() *labelCopy {
	if l.copied == nil {
		l.copied = &labelCopy{byLabel: maps.Clone(l.byLabel)}
		for _, label := range slices.Sorted(maps.Keys(l.byLabel)) {
			if !l.fixed[label] {
				l.copied.learnt = append(l.copied.learnt, statefile.Name{Label: label, Model: l.byLabel[label]})
			}
		}
	}
	return l.copied
}

// update matches the labels with a plan. It returns the models that were denied a label for the first time.
func (l *labels) update(s core.Snapshot, t *director.Table, v *roster.View) (refused []core.ModelName) {
	planned := t.Models()
	if len(planned) > 0 && v.Equal(l.view) && slices.Equal(planned, l.planned) {
		return l.learn(s)
	}
	l.view, l.planned = v, planned
	l.forget(t)
	refused = l.learn(s)
	for name, host := range v.Index().All() {
		if t.Services[v.Plan(name)] != nil && l.assign(name, host) {
			refused = append(refused, name)
		}
	}
	return refused
}

// learn assigns a label to each new model in s. It returns the models that were denied one for the first time.
func (l *labels) learn(s core.Snapshot) (refused []core.ModelName) {
	for _, r := range s.Reports {
		for _, m := range r.Status.Models {
			if l.assign(m.Name, m.Host) {
				refused = append(refused, m.Name)
			}
		}
	}
	return refused
}

// assign gives a new model the label configured on its agents (host), or one derived from its name. It reports whether
// the model was denied a label for the first time.
func (l *labels) assign(m core.ModelName, host string) (refused bool) {
	if _, ok := l.byModel[m]; ok || m == core.Apex {
		return false
	}
	label := cmp.Or(host, m.Label())
	why := l.refuse(label)
	if why == "" {
		l.byLabel[label], l.byModel[m], l.copied = m, label, nil
		delete(l.refused, m)
		return false
	}
	_, reported := l.refused[m]
	if !reported {
		l.refused[m] = why
	}
	return !reported
}

// forget drops the learned labels and refusals of models that no longer have a plan in t.
func (l *labels) forget(t *director.Table) {
	gone := func(m core.ModelName) bool { return t.Services[l.view.Plan(m)] == nil }
	for label, m := range l.byLabel {
		if !l.fixed[label] && gone(m) {
			delete(l.byLabel, label)
			delete(l.byModel, m)
			l.copied = nil
		}
	}
	maps.DeleteFunc(l.refused, func(m core.ModelName, _ string) bool { return gone(m) })
}

// refuse returns the reason that a label is unavailable, or "".
func (l *labels) refuse(label string) (why string) {
	use := core.ReservedLabel(label)
	other, taken := l.byLabel[label]
	switch {
	case label != core.ModelName(label).Label():
		return fmt.Sprintf("the host %q configured on its agent is not a DNS label", label)
	case label == "":
		return "its name has no letter or digit: configure a host for it"
	case use != "":
		return fmt.Sprintf("the label %s is reserved for %s: configure a host for it", label, use)
	case taken && other == core.Apex:
		return fmt.Sprintf("the label %s is a host of the zone: configure another host for it", label)
	case taken:
		return fmt.Sprintf("the label %s is already used by model %s: configure a host for one of them", label, other)
	default:
		return ""
	}
}

// target is what a DNS name resolves to.
type target struct {
	model            core.ModelName // whose plan applies, if region is empty and route is false
	region           core.RegionID
	route            bool // the directors' redirector
	why              bool // answer with a TXT record that explains the decision for model
	emptyNonTerminal bool
	host             string // the host whose rules apply, if any
	places           int    // regions per A or AAAA answer, if more than one
	srv              bool   // answer with SRV records
}

func (l *labels) targetFor(label string, m core.ModelName) target {
	t := target{model: l.view.Plan(m), places: l.places[label]}
	if l.ruled[label] {
		t.host = label
	}
	return t
}

// markPrimaryHosts returns hosts with Speaks set on each model's primary host: the host named after the model, or
// the model's only host.
func markPrimaryHosts(hosts []director.Host) []director.Host {
	out, count := slices.Clone(hosts), map[core.ModelName]int{}
	for i := range out {
		if out[i].Label != apexLabel {
			count[out[i].Model]++
		}
	}
	for i := range out {
		h := &out[i]
		h.Speaks = h.Model != core.Apex && h.Label != apexLabel && (count[h.Model] == 1 || h.Label == h.Model.Label())
	}
	return out
}

// names maps the relative names in the zone to their targets, except the learned labels of followers.
func (l *labels) names(t *director.Table, why bool) map[string]target {
	out := map[string]target{
		"":          l.targetFor(apexLabel, l.apex),
		routeLabel:  {route: true},
		regionLabel: {emptyNonTerminal: true},
	}
	labels := slices.Collect(maps.Keys(l.fixed))
	for m := range t.Services {
		if label, ok := l.byModel[m]; ok {
			labels = append(labels, label)
		}
	}
	for _, label := range labels {
		out[label] = l.targetFor(label, l.byLabel[label])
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
		for _, label := range labels {
			out[whyLabel+"."+label] = out[label].asWhy()
		}
		out[whyLabel] = out[""].asWhy()
	}
	return out
}

// transport and services form the SRV names below each host (RFC 2782). Gateways serve both protocols on one port.
const transport = "_tcp"

var services = []string{"_triton-http", "_triton-grpc"}

// lookup returns the target of a name relative to the zone.
func (w *routingState) lookup(asked string) (name, bool) {
	if n, ok := w.names[asked]; ok {
		return n, true
	}
	label, why := strings.CutPrefix(asked, whyLabel+".")
	follower, ok := w.labels.byLabel[label]
	disabled := why && !w.settings.why
	if !ok || disabled {
		return name{}, false
	}
	t := target{model: w.view.Plan(follower), why: why}
	service := w.answers.Service(t.key())
	return name{target: t, service: service}, service != nil
}

// find looks up a name relative to the zone, including the SRV names below each host.
func (w *routingState) find(asked string) (name, bool) {
	if n, ok := w.lookup(asked); ok || !strings.HasPrefix(asked, "_") {
		return n, ok
	}
	first, host, _ := strings.Cut(asked, ".")
	service := slices.Contains(services, first)
	if service {
		first, host, _ = strings.Cut(host, ".")
	}
	n, ok := w.lookup(host)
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
