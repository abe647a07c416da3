package wire

import (
	"encoding/json"
	"fmt"

	"github.com/rhumb-lb/rhumb/regions"
)

// BoundHostsKey is the key of the RECORD in which a director lists the host names that are bound to geographies.
const BoundHostsKey = "residency"

// boundHosts is the payload of that record, in JSON.
type boundHosts struct {
	Hosts map[string]regions.Residency `json:"hosts,omitempty"`
}

// EncodeBoundHosts encodes the restrictions of host names, which are in lower case and have no final dot.
func EncodeBoundHosts(hosts map[string]regions.Residency) []byte {
	b, _ := json.Marshal(boundHosts{hosts}) // strings always marshal
	return b
}

// DecodeBoundHosts decodes the result of [EncodeBoundHosts]. A malformed restriction is kept, and allows no region.
func DecodeBoundHosts(b []byte) (map[string]regions.Residency, error) {
	var m boundHosts
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, fmt.Errorf("decode the geographies of host names: %w", err)
	}
	return m.Hosts, nil
}
