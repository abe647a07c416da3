package usage

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Filter holds the parameters of the routes that report recent requests. Create it with [ParseFilter].
type Filter struct {
	// ID is a request's ID or trace ID. It, Region, Model and Key are empty for all.
	ID, Region, Model, Key string
	// User is the name of a key's user, or empty for all.
	User string
	// Show is "latest", "slowest" or "errors".
	Show string
	// Limit is the most requests or keys to list.
	Limit int
	// Minutes is the period that an [Activity] covers.
	Minutes int
	// Since, unless it is zero, leaves out the requests that ended earlier.
	Since time.Time
	// Adapters adds the requests for the adapters of Model to a list of requests.
	Adapters bool
	// Files has the usage files searched for ID if it is not in memory, which is slow.
	Files bool
}

// ParseFilter reads the parameters id, region, model, key, user, show, limit, minutes, since, adapters and files.
func ParseFilter(v url.Values) (Filter, error) {
	f := Filter{ID: v.Get("id"), Region: v.Get("region"), Model: v.Get("model"), Key: v.Get("key"), Show: cmp.Or(v.Get("show"), "latest")}
	f.User = v.Get("user")
	f.Adapters = v.Get("adapters") == "true"
	f.Files = v.Get("files") == "true" && f.ID != ""
	if len(f.ID) > maxID || strings.ContainsFunc(f.ID, notInID) {
		return f, fmt.Errorf("%.140q is not a request ID; copy it from the response's %s header", f.ID, IDHeader)
	}
	if !slices.Contains([]string{"latest", "slowest", "errors"}, f.Show) {
		return f, fmt.Errorf("cannot show %q; use latest, slowest or errors", f.Show)
	}
	if since := v.Get("since"); since != "" && f.Since.UnmarshalText([]byte(since)) != nil {
		return f, fmt.Errorf("since is %.140q; use a time such as 2026-01-02T15:04:05Z", since)
	}
	for _, p := range []struct {
		name           string
		to             *int
		usual, highest int
	}{{"limit", &f.Limit, 50, 500}, {"minutes", &f.Minutes, 15, 60}} {
		n, err := strconv.Atoi(cmp.Or(v.Get(p.name), strconv.Itoa(p.usual)))
		if err != nil || n < 1 || n > p.highest {
			return f, fmt.Errorf("%s is %q; use a whole number from 1 to %d", p.name, v.Get(p.name), p.highest)
		}
		*p.to = n
	}
	return f, nil
}

// Select returns the requests that f asks for, in the order in which to show them. It reuses the memory of all.
//
// The records of one ID are sorted by their start, so that those of a request that spilled over follow its path. Other
// lists have only the record of the region that accepted the client, unless f names a region.
func (f Filter) Select(all []Request) []Request {
	all = slices.DeleteFunc(all, func(r Request) bool { return !f.matches(&r) })
	slices.SortStableFunc(all, func(a, b Request) int {
		if f.Show == "slowest" {
			return cmp.Compare(b.Delay(), a.Delay())
		}
		return b.Time.Compare(a.Time)
	})
	all = all[:min(len(all), f.Limit)]
	if f.ID != "" {
		slices.SortStableFunc(all, func(a, b Request) int {
			// Clocks differ between regions, so they do not decide which record comes first.
			return cmp.Or(cmp.Compare(min(1, len(a.SpilledFrom)), min(1, len(b.SpilledFrom))), a.start().Compare(b.start()))
		})
	}
	return all
}

func (f Filter) matches(r *Request) bool {
	switch {
	case f.ID != "" && r.ID != f.ID && r.TraceID != f.ID,
		f.Region != "" && r.Region != f.Region,
		f.Model != "" && r.Model != f.Model && r.RequestedModel != f.Model && r.Base != f.Model,
		f.Key != "" && r.Key != f.Key,
		f.User != "" && r.User != f.User,
		r.Time.Before(f.Since),
		f.Show == "errors" && r.Outcome == Served:
		return false
	default:
		return r.SpilledFrom == "" || f.ID != "" || f.Region != ""
	}
}

func (r *Record) start() time.Time { return r.Time.Add(-time.Duration(r.Took)) }

// Delay returns how long the client waited for the first output or, if there was none, for the end of the request.
func (r *Record) Delay() Duration { return cmp.Or(r.TTFT, r.Took) }

// Requests is the response to GET /api/v1/requests.
type Requests struct {
	Requests []Request `json:"requests"`
	// Warnings name the agents whose requests are missing.
	Warnings []string `json:"warnings,omitempty"`
}

// WithoutQuotes returns a copy without the engines' errors, for readers other than the admin token.
func (all Requests) WithoutQuotes() any {
	all.Requests = slices.Clone(all.Requests)
	for i := range all.Requests {
		steps := slices.Clone(all.Requests[i].Steps)
		for j := range steps {
			steps[j].EngineError = ""
		}
		all.Requests[i].Steps = steps
	}
	return all
}

// Request is one agent's record of a recent request, with where its time went.
type Request struct {
	Record
	Agent    string `json:"agent,omitempty"` // absent outside a fleet
	Streamed bool   `json:"streamed"`
	Steps    []Step `json:"steps"`
	// LowPriority marks batch work, which waits for spare capacity.
	LowPriority bool `json:"low_priority,omitempty"`
	// Base is the base model of an adapter. It is set only with [Filter.Adapters].
	Base string `json:"base,omitempty"`
	// Compared holds the times of the latest comparison of regions, the agent's own region first. It is absent if the request had
	// no choice of region, had nothing to gain elsewhere, or left for another reason than those times.
	Compared []Estimate `json:"compared,omitempty"`
}

// Estimate is how long a gateway expected a request, and the later turns of its conversation, to take in a region.
type Estimate struct {
	Region string `json:"region"`
	// Excluded says why the request could not go there: "no-slot", "would-flood", "other-weights" or "barred". The times are then 0.
	Excluded string `json:"excluded,omitempty"`
	// Total is the sum of the other times. The region with the least is chosen.
	Total      Duration `json:"total_ms"`
	Wait       Duration `json:"wait_ms"`        // for a slot, and for the pod to read earlier prompts
	Travel     Duration `json:"travel_ms"`      // the round trip and the upload
	Reading    Duration `json:"reading_ms"`     // of the uncached part of the prompt
	Generation Duration `json:"generation_ms"`  // of a typical response, at the region's speed and load
	LaterTurns Duration `json:"later_turns_ms"` // their travel and generation
	Eviction   Duration `json:"eviction_ms"`    // reading again what full caches drop
	Margin     Duration `json:"margin_ms"`      // what a change of region must save
}

// Step is a part of a request's duration.
type Step struct {
	// Kind is "receive" (checking the request and reading its body), "queue", "first-output" (waiting for a pod or
	// region to respond), "output" (relaying the response), or "retries" (attempts that were too many to keep).
	Kind string `json:"kind"`
	// Pod, Region or Provider is where the request was during first-output and output.
	Pod      string   `json:"pod,omitempty"`
	Region   string   `json:"region,omitempty"`
	Provider string   `json:"provider,omitempty"`
	Start    Duration `json:"start_ms"` // since the request arrived
	Took     Duration `json:"took_ms"`
	// Result is set on the last step at a pod or region, for example to "served", "pod-lost" or "moved". Status is the
	// HTTP status that came from there, if any.
	Result string `json:"result,omitempty"`
	Status int    `json:"status,omitempty"`
	// Why is set on the last step in another region, and says why the request went there: "shorter-wait", "faster-batch",
	// "cached-there", "cache-room", "queue-overflow", "no-local-pod" or "local-trouble".
	Why string `json:"why,omitempty"`
	// EngineError is the start of the error that came from there, up to 256 bytes. It may quote the request, so only
	// the admin token gets it.
	EngineError string `json:"engine_error,omitempty"`
}
