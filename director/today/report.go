package today

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
)

// Sum is what all moves are together, as parts of all who were asked for.
type Sum struct {
	Alike, Nearer, Further float64
	// Less and More are by how many milliseconds, on average, the latter two are nearer and further,
	// and Change what the round trip of all whose region is known today would be longer.
	Less, More, Change float64
}

// Other is which part gets no region of the fleet today.
func (s *Sum) Other() float64 { return max(0, 1-s.Alike-s.Nearer-s.Further) }

// Sum adds moves up, each by a weight such as its people.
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

// weights are those by which moves are counted.
var weights = map[string]func(*Move) float64{"people": people, "requests": requests}

// measured reports whether regions have counted requests of late.
func (a *Answers) measured() bool {
	return slices.ContainsFunc(a.Cells, func(c Cell) bool { return c.Requests > 0 })
}

// say is a sum in words.
func (s *Sum) say(whose string) string {
	text := fmt.Sprintf("Of all %s, %.0f %% would keep their region, %.0f %% would get a nearer one (by %.0f ms on average), and %.0f %% a farther one (by %.0f ms).",
		whose, 100*s.Alike, 100*s.Nearer, s.Less, 100*s.Further, s.More)
	if other := s.Other(); other >= 0.005 {
		text += fmt.Sprintf("\nFor %.0f %% the existing answer is not a region of the fleet.", 100*other)
	}
	return text
}

// String is a summary by people and, where regions count some, by requests, with the moves of most
// people, by region and by place.
func (a *Answers) String() string {
	var b strings.Builder
	moves := a.moves()
	all := sum(moves, people)
	b.WriteString(all.say("people"))
	if asked := sum(moves, requests); a.measured() {
		b.WriteString("\n" + asked.say("recent requests"))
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

// table prints the moves of most people.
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
	_ = w.Flush() // into memory
	if n := len(moves) - shown; n > 0 {
		fmt.Fprintf(b, "and %d more; use -o json to list all\n", n)
	}
}
