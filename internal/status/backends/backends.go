// Package backends describes an agent's engines, routers and hosted providers to operators, and checks them on request.
package backends

import (
	"cmp"
	"time"

	"github.com/rhumb-lb/rhumb/internal/status/overload"
)

const (
	// Path serves a [List], on agents and directors.
	Path = "/api/v1/backends"
	// ProbePath takes a [Probe] and returns a [Reply].
	ProbePath = Path + "/probe"
	// ProbeTimeout bounds a probe, so that its reply fits into a request to the admin API.
	ProbeTimeout = 8 * time.Second
)

// The states of a model at a provider.
const (
	Unproven = "unproven" // it has served nothing since the agent started
	Serving  = "serving"
	Suspect  = "suspect" // paused for one or two keys, and it has served nothing since
	Failing  = "failing" // paused for all keys
	Capped   = "capped"  // the day's tokens are used up
)

// List holds the backends of an agent or a fleet.
type List struct {
	Backends []Backend `json:"backends"`
	LeftOut  []LeftOut `json:"left_out,omitempty"`
	Fields   []string  `json:"fields,omitempty"` // the names in clients' recent chat requests
	Warnings []string  `json:"warnings,omitempty"`
	// MixedWeights describes the models whose pods have different weights. Only a standalone gateway's own status reads it.
	MixedWeights []string `json:"-"`
	// Pressure has a report from each agent. Unreported says which agents' reports are missing, and why.
	Pressure   []overload.Report `json:"pressure,omitempty"`
	Unreported []string          `json:"unreported,omitempty"`
}

// Backend is a model at a provider, or on a pod that stands for all with its engine.
type Backend struct {
	Region   string `json:"region"`
	Agent    string `json:"agent,omitempty"`
	Model    string `json:"model"`
	Provider string `json:"provider,omitempty"`
	Pod      string `json:"pod,omitempty"`
	Engine   string `json:"engine,omitempty"`
	Health
}

// LeftOut is a pod that is configured or discovered, but gets no requests.
type LeftOut struct {
	Region string `json:"region"`
	Agent  string `json:"agent,omitempty"`
	Pod    string `json:"pod"`
	Reason string `json:"reason"`
}

// Health is an agent's experience of a model at a provider.
type Health struct {
	State string `json:"state,omitempty"`
	// LastError begins with the provider's status, if it has sent one. Only the admin token gets the message after it.
	LastError string    `json:"last_error,omitempty"`
	ErrorTime time.Time `json:"error_time,omitzero"`
}

// Compare orders backends.
func Compare(a, b Backend) int {
	return cmp.Or(cmp.Compare(a.Provider, b.Provider), cmp.Compare(a.Model, b.Model), cmp.Compare(a.Region, b.Region), cmp.Compare(a.Engine, b.Engine))
}

// Alike reports whether two backends differ only by their pod or agent.
func Alike(a, b Backend) bool { return Compare(a, b) == 0 }

// Providers returns the backends that are providers.
func (l List) Providers() (hosted []Backend) {
	for _, b := range l.Backends {
		if b.Provider != "" {
			hosted = append(hosted, b)
		}
	}
	return hosted
}
