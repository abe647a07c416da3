package simulations

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// codec has the syntax of the types in a drill.
var codec = strict.Codec{
	NilLists:  true,
	NeedsKeys: true,
	Texts: map[reflect.Type]strict.Text{
		reflect.TypeFor[float64]():       {Like: "a number, like 0.5", Parse: parseNumber, Format: func(value any, _ reflect.StructTag) string { return fmt.Sprint(value) }},
		reflect.TypeFor[core.Permille](): {Like: "a fraction, like 0.7 or 70%", Parse: parsePermille, Format: formatPermille},
		reflect.TypeFor[Bound](): {
			Like:   `a bound, like "<1.5s" for durations, "<=1%" or ">=0.3" for fractions, 0 or "<=3" for counts`,
			Parse:  func(text string, tag reflect.StructTag) (any, error) { return parseBound(text, tag.Get("unit")) },
			Format: func(value any, tag reflect.StructTag) string { return value.(Bound).text(tag.Get("unit")) },
		},
		reflect.TypeFor[[]Place](): {Like: everywhere + ", or a list of places", Parse: parsePlaces, Format: formatPlaces},
	},
	Terse: map[reflect.Type]bool{reflect.TypeFor[Fault](): true, reflect.TypeFor[Expectation](): true},
}

// Parse decodes and validates a drill. Omitted keys get the defaults of [DefaultDrill] and
// docs/drill-format.md. The error is a [strict.Problems] that gives the file, line and remedy of
// each problem. Validation runs only if decoding succeeds.
func Parse(name string, data []byte) (*Drill, error) { return ParseWithTrace(name, data, "") }

// ParseWithTrace is like [Parse], but a trace that is not empty replaces the loads of shape constant. It keeps its own
// rate unless the file states a rate or a fill. It also replaces a recorded rate.
func ParseWithTrace(name string, data []byte, trace string) (*Drill, error) {
	d := DefaultDrill()
	d.Name = ""
	doc := codec.Read(name, data, d)
	if err := doc.Err(); err != nil {
		return nil, err // validation would only add follow-on errors
	}
	d.fill(doc.Has)
	base := strings.TrimSuffix(filepath.Base(name), filepath.Ext(name))
	if !doc.Has("name") {
		d.Name = base
	}
	c := &checker{
		drill: d,
		fail:  func(path, what, remedy string) { doc.Fail(doc.Line(path), path, what, remedy) },
		given: func(path string, _ bool) bool { return doc.Has(path) },
	}
	if d.Name != base {
		c.fail("name", fmt.Sprintf("%q does not match the file name %q", d.Name, filepath.Base(name)), "set it to "+base+", or remove the line")
	}
	c.all()
	if err := doc.Err(); err != nil {
		return nil, err
	}
	for i := range d.Load {
		if l := &d.Load[i]; trace != "" && l.Shape == "constant" {
			l.Shape = "trace"
			l.Trace = trace
			if !doc.Has(fmt.Sprintf("load[%d].fill", i)) {
				l.Fill = 0
			}
			if l.Rate == d.Recorded.PeakOf(string(l.Model)).Rate {
				l.Rate = 0
			}
		}
	}
	return d, nil
}

// Check validates a drill built in Go by the same rules as [Parse].
func (d *Drill) Check() error {
	var problems strict.Problems
	fail := func(path, what, remedy string) {
		problems = append(problems, strict.Problem{Path: path, What: what, Remedy: remedy})
	}
	(&checker{drill: d, fail: fail, given: func(_ string, set bool) bool { return set }}).all()
	if problems == nil {
		return nil
	}
	return problems
}

// YAML encodes the drill, including defaults. Parsing the output gives an equal drill.
func (d *Drill) YAML() ([]byte, error) { return codec.Encode(*d) }

// Locate resolves the name of one of the drill's regions, or anything that [places.Lookup]
// accepts.
func (d *Drill) Locate(at string) (core.Location, error) {
	i := slices.IndexFunc(d.World.Regions, func(r Region) bool { return string(r.Name) == at })
	if i >= 0 {
		at = d.World.Regions[i].At
	}
	return places.Lookup(at)
}

// parseNumber refuses the percentages that other files accept, because "rate: 50%" or "by: 50%" would be misread.
func parseNumber(text string, _ reflect.StructTag) (any, error) {
	n, ok := userfile.ParseFloat(text)
	if !ok {
		return nil, fmt.Errorf("%q is not a number", text)
	}
	return n, nil
}

// parsePlaces parses the scalar form of clients.places, which must be "world".
func parsePlaces(text string, _ reflect.StructTag) (any, error) {
	if text != everywhere {
		return nil, fmt.Errorf("%q is not %s", text, everywhere)
	}
	return worldPlaces()
}

// formatPlaces returns "world" for the list of all countries, and "" for any other list.
func formatPlaces(value any, _ reflect.StructTag) string {
	if all, err := worldPlaces(); err == nil && slices.Equal(value.([]Place), all) {
		return everywhere
	}
	return ""
}
