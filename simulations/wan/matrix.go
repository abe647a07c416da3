package wan

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/wan/link"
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

var matrixHeader = []string{"from", "to", "rtt_ms"}

// ReadMatrix parses a CSV file with the header from,to,rtt_ms.
func ReadMatrix(in io.Reader) (Matrix, error) {
	r := csv.NewReader(in)
	r.FieldsPerRecord, r.TrimLeadingSpace = len(matrixHeader), true
	head, err := r.Read()
	if err != nil {
		return nil, fmt.Errorf("matrix: %w; expected CSV with the columns from,to,rtt_ms", err)
	}
	if !slices.Equal(head, matrixHeader) {
		return nil, fmt.Errorf("matrix: line 1 is %q: header must be from,to,rtt_ms", head)
	}
	m := Matrix{}
	for {
		row, err := r.Read()
		if errors.Is(err, io.EOF) {
			return m, nil
		}
		if err != nil {
			return nil, fmt.Errorf("matrix: %w", err)
		}
		line, _ := r.FieldPos(0)
		limit := float64(2 * link.MaxDelay / time.Millisecond)
		ms, err := strconv.ParseFloat(row[2], 64)
		if err != nil || !(ms >= 0 && ms <= limit) {
			return nil, fmt.Errorf("matrix: line %d: rtt_ms %q must be a number from 0 to %g", line, row[2], limit)
		}
		pair := [2]string{row[0], row[1]}
		if _, twice := m[pair]; twice {
			return nil, fmt.Errorf("matrix: line %d: duplicate entry for %s to %s; remove one", line, row[0], row[1])
		}
		m[pair] = time.Duration(ms * float64(time.Millisecond))
	}
}
