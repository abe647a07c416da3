package wire

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// BoundHostsKey is the key of the RECORD in which a director lists the restrictions of host names.
const BoundHostsKey = "residency"

// BoundHosts is the content of that record.
type BoundHosts struct {
	// Hosts holds the restrictions by [core.HostName]. Unless it is empty, it also has the names without a restriction,
	// so that any other name may be an alias of a bound one.
	Hosts map[string]core.Residency
}

// boundHosts is the payload of that record, in JSON.
type boundHosts struct {
	Hosts        map[string]core.Residency `json:"hosts,omitempty"` // geographies
	Only         map[string]string         `json:"only,omitempty"`
	ListsUnbound bool                      `json:"lists_unbound,omitempty"` // without it, agents of release 0.9.0 do not confine unlisted names
}

// EncodeBoundHosts encodes the restrictions of host names.
func EncodeBoundHosts(list BoundHosts) []byte {
	m := boundHosts{Hosts: map[string]core.Residency{}, Only: map[string]string{}, ListsUnbound: len(list.Hosts) > 0}
	for host, residency := range list.Hosts {
		m.Hosts[host] = residency.Geographies()
		if only := residency.Only(); only != "" {
			m.Only[host] = only
		}
	}
	b, _ := json.Marshal(m) // strings always marshal
	return b
}

// DecodeBoundHosts decodes the result of [EncodeBoundHosts]. A malformed restriction is kept, and allows no region.
func DecodeBoundHosts(b []byte) (BoundHosts, error) {
	var m boundHosts
	if err := json.Unmarshal(b, &m); err != nil {
		return BoundHosts{}, fmt.Errorf("decode the restrictions of host names: %w", err)
	}
	hosts := make(map[string]core.Residency, len(m.Hosts))
	maps.Copy(hosts, m.Hosts)
	for host, only := range m.Only {
		hosts[host] = hosts[host].And(core.FromOnly(only))
	}
	return BoundHosts{Hosts: hosts}, nil
}
