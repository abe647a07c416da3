package network

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/director/latency"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations/internal/rttfile"
	"github.com/rhumb-lb/rhumb/simulations/internal/table"
)

// ReadMatrix reads a file of "from,to,rtt_ms" rows, or a grid of RTTs, of at most 16 MiB. Regions are
// named like "azure/westeurope", or like "westeurope" or "West Europe" if that is unambiguous. An
// empty path gives an empty matrix. docs/drill-format.md describes the accepted forms.
func ReadMatrix(path string) (*Matrix, error) {
	m := &Matrix{measured: map[[2]string]time.Duration{}}
	if path == "" {
		return m, nil
	}
	f, err := userfile.Open(path, rttfile.MaxSize)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // only read from
	names, err := newGazetteer()
	if err != nil {
		return nil, err
	}
	entries, err := rttfile.Parse(f, func(name string) bool { return names.find(name).Known })
	if err != nil {
		return nil, table.InFile(path, err)
	}
	m.fill(entries, names)
	for i, w := range m.warnings {
		m.warnings[i] = path + ": " + w
	}
	return m, nil
}

// fill adds the usable entries to the matrix, and warnings about the others.
func (m *Matrix) fill(entries []rttfile.Entry, names *gazetteer) {
	var unknown, absent, repeated, tooFast examples
	spots := map[string]Spot{}
	var empty []rttfile.Entry
	for _, e := range entries {
		from, to := names.find(e.From), names.find(e.To)
		if !from.Known {
			unknown.add("%.40q", e.From)
		}
		if !to.Known {
			unknown.add("%.40q", e.To)
		}
		if !from.Known || !to.Known {
			continue
		}
		if e.RTT <= 0 {
			empty = append(empty, e)
			continue
		}
		pair := [2]string{from.Code, to.Code}
		if earlier, ok := m.measured[pair]; ok && earlier != e.RTT {
			repeated.add("line %d", e.Line)
		}
		if e.RTT < lightRTT(latency.Distance(from.At, to.At)-matchRadius) {
			tooFast.add("line %d", e.Line)
		}
		m.measured[pair], spots[from.Code], spots[to.Code] = e.RTT, from, to
	}
	for _, e := range empty {
		from, to := names.find(e.From).Code, names.find(e.To).Code
		if _, ok := m.between(from, to); !ok && from != to {
			absent.add("%s to %s", from, to)
		}
	}
	for _, code := range slices.Sorted(maps.Keys(spots)) { // so that the order of rows does not break ties
		m.spots = append(m.spots, spots[code])
	}
	m.warn(unknown, "unknown or ambiguous locations are ignored (%s); use cloud regions like azure/westeurope")
	m.warn(absent, "pairs without a positive RTT are estimated from distance (%s)")
	m.warn(repeated, "pairs are repeated with another RTT, and the last one is used (%s)")
	m.warn(tooFast, "RTTs are shorter than light needs (%s); if they are not in milliseconds, write their unit")
}

// lightRTT returns the time that light in a vacuum takes to cover a distance in metres and return.
func lightRTT(metres int64) time.Duration {
	const metresPerMicrosecond = 300
	return time.Duration(2*metres/metresPerMicrosecond) * time.Microsecond
}

// warn adds a warning unless x is empty. format has one %s verb, which receives the examples.
func (m *Matrix) warn(x examples, format string) {
	if len(x) > 0 {
		m.warnings = append(m.warnings, fmt.Sprintf(format, strings.Join(x, ", ")))
	}
}

// examples holds the first few distinct cases of a problem.
type examples []string

func (x *examples) add(format string, args ...any) {
	const most = 5
	if len(*x) > most {
		return
	}
	text := fmt.Sprintf(format, args...)
	switch {
	case slices.Contains(*x, text):
	case len(*x) == most:
		*x = append(*x, "and more")
	default:
		*x = append(*x, text)
	}
}

// gazetteer resolves the names of locations in a matrix.
type gazetteer struct {
	// exact and loose map a cloud region's name, with or without its provider, to its code.
	// Ambiguous names map to "". Only exact keeps punctuation, which tells AWS's us-east-1 from
	// Google's us-east1.
	exact, loose map[string]string
	found        map[string]Spot // results of find
}

func newGazetteer() (*gazetteer, error) {
	clouds, err := places.Clouds()
	if err != nil {
		return nil, fmt.Errorf("read the cloud regions: %w", err)
	}
	g := &gazetteer{exact: map[string]string{}, loose: map[string]string{}, found: map[string]Spot{}}
	add := func(to map[string]string, name, code string) {
		if _, twice := to[name]; twice {
			code = ""
		}
		to[name] = code
	}
	for _, c := range clouds {
		_, short, _ := strings.Cut(c.Code, "/")
		for _, name := range []string{c.Code, short} {
			add(g.exact, name, c.Code)
			add(g.loose, table.Key(name), c.Code)
		}
	}
	return g, nil
}

// find returns the location of a cloud region, a country code or coordinates. It is not Known if
// the name is none of these.
func (g *gazetteer) find(name string) Spot {
	s, ok := g.found[name]
	if ok {
		return s
	}
	if s.Code, ok = g.exact[strings.ToLower(name)]; !ok {
		if s.Code, ok = g.loose[table.Key(name)]; !ok {
			s.Code = strings.ToUpper(name)
		}
	}
	at, err := places.Lookup(s.Code)
	s.At, s.Known = at, err == nil
	g.found[name] = s
	return s
}
