package adminapi

import (
	"net/netip"
	"time"
)

// Error is the body of a response with which a handler rejects a request.
type Error struct {
	Error string `json:"error"`
}

// Preflight is the response to GET /api/v1/preflight.
type Preflight struct {
	Strains []string `json:"strains"` // the overloads that the overrides would cause or worsen
	// Unproven warns of the models that may not fit. They do not prevent an override.
	Unproven []string `json:"unproven,omitempty"`
	GameDay  *GameDay `json:"game_day,omitempty"`
}

// SignedOverride is the request body of POST /api/v1/overrides.
type SignedOverride struct {
	Cert   []byte `json:"cert"`            // the operator's certificate, DER
	Record []byte `json:"record"`          // the override, signed with the operator's key
	Force  bool   `json:"force,omitempty"` // skips the overload check
}

// Challenge is an ACME challenge record, and an element of the response to /api/v1/challenges.
type Challenge struct {
	Name    string    `json:"name"`
	Value   string    `json:"value"`
	Expires time.Time `json:"expires"`
}

// ChallengeChange is the request body of POST /api/v1/challenges.
type ChallengeChange struct {
	Name   string `json:"name"` // absolute or relative to the zone
	Value  string `json:"value,omitempty"`
	Remove bool   `json:"remove,omitempty"`
}

// Clients is the response to GET /api/v1/clients: what agents have measured about their clients.
type Clients struct {
	// Arrivals holds recent request counts by model and cell. It is null if any agent's counts are stale.
	Arrivals  map[string]map[string]int64 `json:"arrivals" jsonschema:"nullable"`
	Misplaced []Misplaced                 `json:"misplaced"`
	Nearer    map[string]Rerouted         `json:"nearer"` // by cell
	Reaches   []Reach                     `json:"reaches"`
	Unread    []string                    `json:"unread"` // agents whose data is missing or stale
}

// Reach is the measured RTT from a cell's clients to a region.
type Reach struct {
	Cell   string  `json:"cell"`
	Region string  `json:"region"`
	RTT    float64 `json:"rtt_ms"`
	Blocks int     `json:"blocks"` // number of address blocks measured
}

// Misplaced is a network whose measured RTT contradicts its GeoIP location.
type Misplaced struct {
	Network netip.Prefix `json:"network"`
	Cell    string       `json:"cell"`
	Region  string       `json:"region"` // the region with the lowest measured RTT
	RTT     float64      `json:"rtt_ms"`
	Moved   bool         `json:"moved"` // routed as if located at Region
}

// Rerouted counts the networks that measured RTTs route to another region than the rest of their country.
type Rerouted struct {
	Measured int `json:"measured"`
	OnTrial  int `json:"on_trial"`
}
