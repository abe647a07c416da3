package faults

import (
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// viaConnect is the entry of requests that pass through rhumb connect. Any other entry is the name of a gateway.
const viaConnect = "connect"

// history is the record of one run. Its times count from the start of the fleet.
type history struct {
	Faults   int  // how many were applied together
	Stalls   bool // one of them stalls pods
	Requests []request
	Outages  []outage
	Bills    []usage.Record // from all gateways
	// Geographies has the geography of each region and provider, and BoundPrompts the number of prompts bound to
	// boundGeography that its servers received.
	Geographies  map[string]string
	BoundPrompts map[string]int64
	// Capacity lists the slots that the faults left usable.
	Capacity []capacity
	// Clients is the number of clients of each model. Each has at most one request running.
	Clients map[string]int
}

// boundGeography is the geography that bound requests must stay in.
const boundGeography = "eu"

// request is one request as its client saw it.
type request struct {
	ID, Entry, Protocol, Model string
	Bound                      bool
	PromptTokens, OutputTokens int64
	Want, Text                 string
	Error                      string // empty if the response ended without one
	Resumed                    bool
	Began, Ended               time.Duration
	// Pause is the longest time without text, including that before the first text and after the last.
	Pause time.Duration
}

// outage is a time during which a gateway's clients could not use it.
type outage struct {
	Gateway  string
	Kind     outageKind
	From, To time.Duration
}

type outageKind string

const (
	killed      outageKind = "killed"
	unreachable outageKind = "unreachable" // frozen, or partitioned from the clients
	restarted   outageKind = "restarted"   // gracefully, so that running requests must finish
)

// capacity is a pod's slots for one model, which requests from one entry can reach.
type capacity struct {
	Entry, Region, Model string
	Slots                int
}
