// Package statefile persists a director's last good state, so that it can answer within a second of starting even
// without peers.
package statefile

import (
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/capacitycap"
	"github.com/rhumb-lb/rhumb/director/clientstats"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// State is everything a director needs to resume after a restart.
type State struct {
	// Owner identifies the only director that may load this state.
	Owner
	// Saved is when the state was written, by the wall clock.
	Saved time.Time `json:"Saved"`
	// Epoch is the director's latest gossip epoch: a number that rises with each restart, so that peers can tell its
	// new records from its old ones.
	Epoch  uint64        `json:"Epoch"`
	Gossip gossip.Memory `json:"Gossip"`
	// Names are the DNS labels assigned to the models that agents have reported.
	Names   []Name           `json:"Names"`
	Control director.Control `json:"Control"`
	// Credit holds each region's work history and the resulting cap on its reported capacity.
	Credit []capacitycap.Account `json:"Credit"`
	// Resolved holds the last good addresses of endpoints that have only a host name.
	Resolved map[string][]netip.Addr `json:"Resolved,omitempty"`
	// Listed names the rules that this director's files have had; see zonerules.Merge.
	Listed []changeset.Ref `json:"Listed,omitempty"`
	// Memory lists the networks rerouted by measured RTT.
	clientstats.Memory
}

// Owner identifies a director, its zone and its fleet.
type Owner struct {
	Zone   string `json:"Zone"`
	Member string `json:"Member"`
	// Fleet lists the root certificate IDs, two during a rotation; see [fleet.Roots.IDs].
	Fleet []string `json:"Fleet"`
}

// Name maps a DNS label to a model.
type Name struct {
	Label string         `json:"Label"`
	Model core.ModelName `json:"Model"`
}
