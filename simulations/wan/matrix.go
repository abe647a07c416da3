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

// Matrix is measured round trips by the names of two places. One that has only the way
// back serves for both.
type Matrix map[[2]string]time.Duration

// RTT is the round trip between two places; false if none is known.
func (m Matrix) RTT(from, to string) (time.Duration, bool) {
	if rtt, ok := m[[2]string{from, to}]; ok {
		return rtt, true
	}
	rtt, ok := m[[2]string{to, from}]
	return rtt, ok
}

// matrixHead is the first line of a matrix.
var matrixHead = []string{"from", "to", "rtt_ms"}

// ReadMatrix reads a CSV of from, to and rtt_ms, with these names in its first line.
func ReadMatrix(in io.Reader) (Matrix, error) {
	r := csv.NewReader(in)
	r.FieldsPerRecord, r.TrimLeadingSpace = len(matrixHead), true
	head, err := r.Read()
	if err != nil {
		return nil, fmt.Errorf("matrix: %w; expected CSV with the columns from,to,rtt_ms", err)
	}
	if !slices.Equal(head, matrixHead) {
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
		most := float64(2 * link.MaxDelay / time.Millisecond)
		ms, err := strconv.ParseFloat(row[2], 64)
		if err != nil || !(ms >= 0 && ms <= most) {
			return nil, fmt.Errorf("matrix: line %d: rtt_ms %q must be a number from 0 to %g", line, row[2], most)
		}
		pair := [2]string{row[0], row[1]}
		if _, twice := m[pair]; twice {
			return nil, fmt.Errorf("matrix: line %d: duplicate entry for %s to %s; remove one", line, row[0], row[1])
		}
		m[pair] = time.Duration(ms * float64(time.Millisecond))
	}
}
