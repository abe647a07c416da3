package wan

import (
	"fmt"
	"io"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/internal/rttfile"
)

// Matrix holds measured RTTs by pair of location names. If only one direction of a pair has an
// entry, that entry is used for both.
type Matrix map[[2]string]time.Duration

// RTT returns the round-trip time between two locations, and whether it is known.
func (m Matrix) RTT(from, to string) (time.Duration, bool) {
	if rtt, ok := m[[2]string{from, to}]; ok {
		return rtt, true
	}
	rtt, ok := m[[2]string{to, from}]
	return rtt, ok
}

// ReadMatrix parses rows of from,to,rtt_ms, or a grid of RTTs, in any form that a drill's matrix may
// have. A pair may lack its value only if the opposite direction has one.
func ReadMatrix(in io.Reader) (Matrix, error) {
	entries, err := rttfile.Parse(in, nil)
	if err != nil {
		return nil, fmt.Errorf("matrix: %w", err)
	}
	m := Matrix{}
	for _, e := range entries {
		pair := [2]string{e.From, e.To}
		if _, twice := m[pair]; twice {
			return nil, fmt.Errorf("matrix: line %d: duplicate entry for %s to %s; remove one", e.Line, e.From, e.To)
		}
		if e.RTT >= 0 {
			m[pair] = e.RTT
		}
	}
	for _, e := range entries {
		if _, ok := m.RTT(e.From, e.To); !ok && e.From != e.To {
			return nil, fmt.Errorf("matrix: line %d: the RTT from %s to %s must be a non-negative number",
				e.Line, e.From, e.To)
		}
	}
	return m, nil
}
