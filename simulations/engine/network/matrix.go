package network

import (
	"encoding/csv"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/simulations/globe"
)

// Matrix holds measured round trips between cloud regions, by their codes.
type Matrix struct {
	measured map[[2]string]time.Duration
	spots    []Spot // measured regions with a known location
}

// ReadMatrix reads a CSV file of "from,to,rtt_ms" rows with an optional header. Regions are
// named like "azure/westeurope", or "westeurope" if that is unambiguous. An empty path gives an
// empty matrix.
func ReadMatrix(path string) (*Matrix, error) {
	m := &Matrix{measured: map[[2]string]time.Duration{}}
	if path == "" {
		return m, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	full, err := fullNames()
	if err != nil {
		return nil, err
	}
	for i, row := range rows {
		if len(row) < 3 {
			return nil, fmt.Errorf("%s:%d: expected the columns from,to,rtt_ms", path, i+1)
		}
		ms, err := strconv.ParseFloat(row[2], 64)
		switch {
		case err != nil && i == 0:
		case err != nil:
			return nil, fmt.Errorf("%s:%d: %w", path, i+1, err)
		case ms > 0:
			m.add(full, row[0], row[1], time.Duration(ms*float64(time.Millisecond)))
		}
	}
	return m, nil
}

// fullNames maps short region names to full codes. Ambiguous names map to "".
func fullNames() (map[string]string, error) {
	clouds, err := places.Clouds()
	if err != nil {
		return nil, fmt.Errorf("read the cloud regions: %w", err)
	}
	full := map[string]string{}
	for _, c := range clouds {
		_, short, _ := strings.Cut(c.Code, "/")
		if _, twice := full[short]; twice {
			full[short] = ""
			continue
		}
		full[short] = c.Code
	}
	return full, nil
}

func (m *Matrix) add(full map[string]string, from, to string, rtt time.Duration) {
	pair := [2]string{from, to}
	for i, code := range pair {
		if full[code] != "" {
			pair[i] = full[code]
		}
		at, err := places.Lookup(pair[i])
		if err == nil && m.spot(pair[i]) < 0 {
			m.spots = append(m.spots, Spot{At: at, Known: true, Code: pair[i]})
		}
	}
	m.measured[pair] = rtt
}

func (m *Matrix) spot(code string) int {
	for i := range m.spots {
		if m.spots[i].Code == code {
			return i
		}
	}
	return -1
}

// matchRadius is the distance in metres within which a location uses a measured region's RTTs. A
// cloud region can span that far, nearby clouds share internet exchanges, and the distance adds
// only 3 ms of RTT in fibre.
const matchRadius = 300_000

// name returns the matrix code for s: its own, that of the nearest region within matchRadius,
// or "".
func (m *Matrix) name(s Spot) string {
	if !s.Known || len(m.spots) == 0 || m.spot(s.Code) >= 0 {
		return s.Code
	}
	best, least := "", int64(matchRadius)
	for _, have := range m.spots {
		if d := latency.Distance(s.At, have.At); d < least {
			best, least = have.Code, d
		}
	}
	return best
}

func (m *Matrix) rtts(from, to []Spot) [][]time.Duration {
	names := make([]string, len(to))
	for j, b := range to {
		names[j] = m.name(b)
	}
	out := make([][]time.Duration, len(from))
	for i, a := range from {
		out[i] = make([]time.Duration, len(to))
		name := m.name(a)
		for j, b := range to {
			out[i][j] = m.rtt(a, b, name, names[j])
		}
	}
	return out
}

// rtt returns the RTT measured in either direction, or an estimate from distance.
func (m *Matrix) rtt(a, b Spot, from, to string) time.Duration {
	if from != "" && to != "" {
		if rtt, ok := m.measured[[2]string{from, to}]; ok {
			return rtt
		}
		if rtt, ok := m.measured[[2]string{to, from}]; ok {
			return rtt
		}
	}
	if !a.Known || !b.Known {
		return globe.Anywhere
	}
	return globe.RTT(a.At, b.At)
}
