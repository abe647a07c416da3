package shadow

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
)

// Sum summarizes a comparison as fractions of all sampled clients.
type Sum struct {
	Alike, Nearer, Further float64
	// Less is the mean RTT decrease of the clients in Nearer, and More is the mean increase of those
	// in Further, in milliseconds. Change is the mean increase over all clients whose existing
	// region is known.
	Less, More, Change float64
}

// Other returns the fraction whose existing answer is not a fleet region.
func (s *Sum) Other() float64 { return max(0, 1-s.Alike-s.Nearer-s.Further) }

// sum aggregates moves using the given weight.
func sum(moves []Move, weigh func(*Move) float64) (s Sum) {
	for i := range moves {
		m := &moves[i]
		part := weigh(m)
		switch {
		case m.Today == m.Would:
			s.Alike += part
		case m.Known && m.Change < 0:
			s.Nearer += part
			s.Less -= part * m.Change
		case m.Known:
			s.Further += part
			s.More += part * m.Change
		}
	}
	if known := s.Alike + s.Nearer + s.Further; known > 0 {
		s.Change = (s.More - s.Less) / known
	}
	if s.Nearer > 0 {
		s.Less /= s.Nearer
	}
	if s.Further > 0 {
		s.More /= s.Further
	}
	return s
}

func people(m *Move) float64   { return m.People }
func requests(m *Move) float64 { return m.Requests }

// weights maps values of the "by" label to weight functions.
var weights = map[string]func(*Move) float64{"people": people, "requests": requests}

// measured reports whether any cell has recent requests.
func (a *Answers) measured() bool {
	return slices.ContainsFunc(a.Cells, func(c Cell) bool { return c.Requests > 0 })
}

func (s *Sum) describe(whose string) string {
	text := fmt.Sprintf("Of all %s, %.0f %% would keep their region, %.0f %% would get a nearer one (by %.0f ms on average), and %.0f %% a farther one (by %.0f ms).",
		whose, 100*s.Alike, 100*s.Nearer, s.Less, 100*s.Further, s.More)
	if other := s.Other(); other >= 0.005 {
		text += fmt.Sprintf("\nFor %.0f %% the existing answer is not a region of the fleet.", 100*other)
	}
	return text
}

// String returns a report: summaries by population and, if available, by requests, then the largest moves by
// region and by cell.
func (a *Answers) String() string {
	var b strings.Builder
	moves := a.moves()
	all := sum(moves, people)
	b.WriteString(all.describe("people"))
	if asked := sum(moves, requests); a.measured() {
		b.WriteString("\n" + asked.describe("recent requests"))
	}
	if a.Blind {
		b.WriteString("\nNo answer was specific to the client's network: the servers ignore or do not receive EDNS Client Subnet.")
	}
	if a.Unanswered > 0 {
		fmt.Fprintf(&b, "\n%d queries were not answered.", a.Unanswered)
	}
	table(&b, "", pairs(moves))
	table(&b, "PLACE\t", slices.DeleteFunc(moves, func(m Move) bool { return m.Today == m.Would }))
	return strings.TrimRight(b.String(), "\n")
}

// table prints the largest moves by population.
func table(b *strings.Builder, place string, moves []Move) {
	const shown = 20
	if len(moves) == 0 {
		return
	}
	slices.SortStableFunc(moves, func(x, y Move) int { return cmp.Compare(y.People, x.People) })
	b.WriteString("\n\n")
	w := tabwriter.NewWriter(b, 0, 0, 2, ' ', 0)
	fmt.Fprintf(w, "%sTODAY\tWOULD BE\tPEOPLE\tREQUESTS\tROUND TRIP\n", place)
	for _, m := range moves[:min(len(moves), shown)] {
		if place != "" {
			fmt.Fprintf(w, "%s\t", m.Cell)
		}
		change := "?"
		if m.Known {
			change = fmt.Sprintf("%+.0f ms", m.Change)
		}
		fmt.Fprintf(w, "%s\t%s\t%.1f %%\t%.1f %%\t%s\n", m.Today, m.Would, 100*m.People, 100*m.Requests, change)
	}
	_ = w.Flush() // writing to memory cannot fail
	if n := len(moves) - shown; n > 0 {
		fmt.Fprintf(b, "and %d more; use -o json to list all\n", n)
	}
}
