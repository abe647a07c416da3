package overview

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/internal/access/override"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

const (
	// maxEvents is the number of events kept of each kind. With one limit for all kinds, a busy autoscaler would
	// push out the rare events that matter.
	maxEvents = 250

	// maxDetail limits an event's detail, in characters. A rejected configuration can have any number of errors.
	maxDetail = 2000
)

// Log keeps recent events in memory. The zero value is ready to use, and it is safe for concurrent use.
type Log struct {
	mu        sync.Mutex
	last      uint64
	byKind    map[string][]adminapi.Event // oldest first
	overrides []override.Override         // those in effect at the previous plan
	pods      map[seriesKey]int           // pods in rotation at the previous plan
	service   map[seriesKey]service       // the models that were failing or slow at the previous plan
}

// Config records an event about the director's configuration.
func (l *Log) Config(now time.Time, severity adminapi.Severity, title, detail string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.addLocked(adminapi.Event{Time: now, Kind: "config", Severity: severity, Title: title, Detail: fmt.Sprintf("%.*s", maxDetail, detail)})
}

// Reloaded records the result of a reload. err is nil if it succeeded.
func (l *Log) Reloaded(now time.Time, err error) {
	if err != nil {
		l.Config(now, adminapi.Warning, "Configuration reload rejected", err.Error())
	} else {
		l.Config(now, adminapi.Info, "Configuration reloaded", "")
	}
}

// Planned records the changes of overrides, region states, pod counts and service that led to a plan.
func (l *Log) Planned(c *controller.Change) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.overridesLocked(c.Table.Orders.Holds, c.Table.Made)
	for _, v := range c.Verdicts {
		title := fmt.Sprintf("%s changed from %s to %s", mark.Name(v.Region), v.Before, v.State)
		if v.Before == director.Unknown {
			title = fmt.Sprintf("%s was discovered and is %s", mark.Name(v.Region), v.State)
		}
		l.addLocked(adminapi.Event{
			Time: c.Table.Made, Kind: "region", Severity: severityOf(v.State), Region: string(v.Region), Title: title, Detail: sentence(v.Reason),
		})
	}
	aliases := Aliases(c.Inputs.Snapshot)
	l.podsLocked(c.Inputs.Snapshot, aliases, c.Table.Made)
	l.serviceLocked(c.Table, aliases)
}

func severityOf(s director.State) adminapi.Severity {
	switch s {
	case director.Lost:
		return adminapi.Critical
	case director.Degraded, director.Unknown:
		return adminapi.Warning
	default:
		return adminapi.Info
	}
}

func (l *Log) overridesLocked(active []override.Override, now time.Time) {
	add := func(o *override.Override, title string) {
		e := adminapi.Event{Time: now, Kind: "override", Severity: adminapi.Info, Title: title + o.String(), Detail: "Set " + o.By()}
		if !o.Retires() {
			e.Region = string(o.Region)
		}
		l.addLocked(e)
	}
	// An override is identified by its owner and timestamp, because the weight of a gradual drain changes with each plan.
	contains := func(all []override.Override, o *override.Override) bool {
		return slices.ContainsFunc(all, func(x override.Override) bool { return x.At == o.At && x.Owner == o.Owner })
	}
	for _, o := range l.overrides {
		if !contains(active, &o) {
			add(&o, "Override ended: ")
		}
	}
	for _, o := range active {
		if !contains(l.overrides, &o) {
			add(&o, "Override applied: ")
		}
	}
	l.overrides = active
}

// Sampled records the changes of pod counts where there are no plans.
func (l *Log) Sampled(s core.Snapshot, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.podsLocked(s, Aliases(s), now)
}

func (l *Log) podsLocked(s core.Snapshot, aliases map[string]string, now time.Time) {
	pods := make(map[seriesKey]int, len(l.pods))
	for _, r := range s.Regions() {
		for _, m := range r.Models {
			key, count := seriesKey{r.ID, m.Name}, m.Pods.Taking()
			pods[key] = count
			if before, known := l.pods[key]; known && before != count && aliases[string(m.Name)] == "" {
				e := adminapi.Event{
					Time: now, Kind: "pods", Severity: adminapi.Info, Region: string(r.ID),
					Title: fmt.Sprintf("%s has %s for %s (was %d)", mark.Name(r.ID), plural(count, "pod"), mark.Name(m.Name), before),
				}
				if count < before && (count == 0 || m.Pods.Ejected > 0 || m.Pods.Gone > 0) {
					e.Severity = adminapi.Warning
				}
				l.addLocked(e)
			}
		}
	}
	l.pods = pods
}

// service is how well a region serves a model.
type service string

const (
	servesWell service = ""
	failing    service = "failing"
	slow       service = "slow"
)

func (l *Log) serviceLocked(t *director.Table, aliases map[string]string) {
	current := map[seriesKey]service{}
	for _, m := range t.Models() {
		if aliases[string(m)] != "" {
			continue
		}
		for i, have := range t.Services[m].Supply {
			key := seriesKey{t.Regions[i].ID, m}
			e := adminapi.Event{Time: t.Made, Kind: "region", Severity: adminapi.Info, Region: string(t.Regions[i].ID)}
			switch {
			case have.Failing == core.Whole:
				current[key] = failing
				e.Severity, e.Detail = adminapi.Warning, "Its pods fail or stall requests."
			case have.Slowdown > 0:
				current[key] = slow
				e.Detail = describeSlowdown(float64(have.Slowdown.Duration().Milliseconds()))
			}
			switch before, now := l.service[key], current[key]; now {
			case before:
				continue
			case servesWell:
				e.Title = fmt.Sprintf("%s is no longer %s for %s", mark.Name(e.Region), before, mark.Name(m))
			default:
				e.Title = fmt.Sprintf("%s is %s for %s", mark.Name(e.Region), now, mark.Name(m))
			}
			l.addLocked(e)
		}
	}
	l.service = current
}

func (l *Log) addLocked(e adminapi.Event) {
	if l.byKind == nil {
		l.byKind = map[string][]adminapi.Event{}
	}
	l.last++
	e.ID, e.Time = l.last, e.Time.UTC()
	kept := l.byKind[e.Kind]
	kept = append(kept, e)
	l.byKind[e.Kind] = kept[max(0, len(kept)-maxEvents):]
}

// Last returns the ID of the newest event.
func (l *Log) Last() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.last
}

// Events returns the events of one region, or all events if region is empty, newest first.
func (l *Log) Events(region string) []adminapi.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := []adminapi.Event{}
	for _, all := range l.byKind {
		for _, e := range all {
			if region == "" || e.Region == region {
				out = append(out, e)
			}
		}
	}
	slices.SortFunc(out, func(a, b adminapi.Event) int { return cmp.Compare(b.ID, a.ID) })
	return out
}
