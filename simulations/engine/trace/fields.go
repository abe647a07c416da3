package trace

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/internal/table"
)

// field is the meaning of a column, or of a key in JSON.
type field int

const (
	timeField field = iota
	promptField
	answerField
	idsField        // IDs of the prompt's blocks
	firstBlockField // ID of the first block only
	hitBlocksField  // number of leading blocks that an earlier request had too
	fieldCount

	requiredFields = idsField // number of required fields, which are those before idsField
)

// fieldNames lists the accepted names of each field. The first is the one that messages suggest.
// Letter case, punctuation and a unit of time are ignored.
var fieldNames = [fieldCount][]string{
	timeField:       {"t_ms", "time", "timestamp", "ts", "arrival", "arrival_time", "timestampms", "tms", "timems"},
	promptField:     {"in_tok", "ContextTokens", "input_length", "input_tokens", "prompt_tokens"},
	answerField:     {"out_tok", "GeneratedTokens", "output_length", "output_tokens", "completion_tokens"},
	idsField:        {"hash_ids"},
	firstBlockField: {"first_block"},
	hitBlocksField:  {"prefix_hit_blocks"},
}

// layout says where a record has each field.
type layout struct {
	column [fieldCount]int // -1 if absent
	names  []string        // names of all columns, as written
	unit   time.Duration   // unit of the time column; 0 if the column's name gives none
	// mooncake means that the columns are named as in the published Mooncake traces, whose "timestamp" is
	// in milliseconds. Other traces use the same names with other units.
	mooncake bool
}

// newLayout finds the fields among column names. If two columns have the same meaning, the one with
// the field's first name wins. The layout is usable only if the error is nil.
func newLayout(names []string) (*layout, error) {
	l := &layout{names: slices.Clone(names)}
	var errs []error
	for f, accepted := range fieldNames {
		found := columnsNamed(names, accepted)
		if exact := slices.Index(names, accepted[0]); exact >= 0 && !slices.Contains(names[exact+1:], accepted[0]) {
			found = []int{exact}
		}
		l.column[f] = -1
		if len(found) > 0 {
			l.column[f] = found[0]
		}
		switch {
		case len(found) > 1:
			errs = append(errs, fmt.Errorf("%q and %q both mean %s; remove or rename one", names[found[0]], names[found[1]], accepted[0]))
		case len(found) == 0 && field(f) < requiredFields:
			errs = append(errs, fmt.Errorf("missing column %s; a trace needs t_ms, in_tok and out_tok, or the names of the Azure or Mooncake traces", accepted[0]))
		}
	}
	if len(errs) > 0 {
		return l, errs[0]
	}
	key, unit := table.Heading(l.name(timeField))
	if l.unit = unit; strings.HasSuffix(key, "ms") { // camel case, as in timeMs
		l.unit = time.Millisecond
	}
	l.mooncake = key == "timestamp" && table.Key(l.name(promptField)) == "inputlength"
	return l, nil
}

// columnsNamed returns the indexes of the names that match an accepted one.
func columnsNamed(names, accepted []string) (found []int) {
	for i, name := range names {
		key, _ := table.Heading(name)
		if slices.ContainsFunc(accepted, func(a string) bool { want, _ := table.Heading(a); return key == want }) {
			found = append(found, i)
		}
	}
	return found
}

// known returns how many of the required fields the layout has.
func (l *layout) known() (n int) {
	for _, column := range l.column[:requiredFields] {
		if column >= 0 {
			n++
		}
	}
	return n
}

func (l *layout) has(f field) bool    { return l.column[f] >= 0 }
func (l *layout) name(f field) string { return l.names[l.column[f]] }

// record holds the table cells of one request, with the layout and the number parser that interpret them.
type record struct {
	*layout
	cells  []string
	number func(string) (table.Number, error)
}

func (r record) cell(f field) string { return table.Cell(r.cells, r.column[f]) }

// maxTokens is the highest token count that a trace may give for a prompt or a response. It is more than
// any model accepts.
const maxTokens = 1e9

// count parses a field that holds a number from 0 to limit, and drops any fraction.
func (r record) count(f field, limit float64) (int, error) {
	n, err := r.number(r.cell(f))
	switch {
	case err != nil:
		return 0, fmt.Errorf("%s: %w", r.name(f), err)
	case n.Unit != 0 || n.Value < 0 || n.Value > limit:
		return 0, fmt.Errorf("%s: %q must be a number from 0 to %g", r.name(f), r.cell(f), limit)
	}
	return int(n.Value), nil
}

// dateLayouts are the accepted forms of a date and time. Each also accepts fractional seconds.
// Dates like 01/02/2024 are absent because they are ambiguous.
var dateLayouts = []string{
	time.DateTime, time.DateTime + "Z07:00", time.RFC3339, "2006-01-02T15:04:05", time.DateTime + "Z07", time.DateTime + " UTC",
	"2006-01-02T15:04:05Z0700", "2006/1/2 15:04:05", "2.1.2006 15:04:05", "2 Jan 2006 15:04:05",
}

// maxTime is the latest accepted arrival, so that differences cannot overflow. As a Unix time it is
// in the year 2198.
const maxTime = 2_000_000 * time.Hour

// arrival parses the time field. A date is returned as the time since the Unix epoch, in UTC unless
// it has an offset.
func (r record) arrival() (at time.Duration, how reading, err error) {
	cell, name := r.cell(timeField), r.name(timeField)
	if strings.Contains(cell, ":") {
		for _, form := range dateLayouts {
			if t, err := time.Parse(form, cell); err == nil && t.Unix() >= 0 && t.Sub(time.Unix(0, 0)) <= maxTime {
				return time.Duration(t.UnixNano()), reading{source: fromDate}, nil
			}
		}
		return 0, how, fmt.Errorf("%s: %.40q is not an unambiguous date and time; write it like 2024-01-31 10:00:00.123", name, cell)
	}
	n, err := r.number(cell)
	if err != nil {
		return 0, how, fmt.Errorf("%s: %w", name, err)
	}
	// A spreadsheet saves a Unix time in the rounded form that it displays, such as 1.70001E+12. Such a
	// value can be hours off, so reject it.
	if digits, _, ok := strings.Cut(cell, "E+"); ok && len(digits) <= len("1.70001") && unixUnit(n.Value) != 0 {
		return 0, how, fmt.Errorf("%s: %q is a Unix time rounded by a spreadsheet; format the column to show all digits, and save it again", name, cell)
	}
	how, ok := r.readingOf(n)
	if !ok {
		return 0, how, fmt.Errorf("%s: the unit of %q is unknown; %w", name, cell, errNameUnit)
	}
	if n.Value < 0 || n.Value*float64(how.unit) > float64(maxTime) {
		return 0, how, fmt.Errorf("%s: %q is negative or too large for its unit; %w", name, cell, errNameUnit)
	}
	// Rounding to microseconds hides the error of a float64 that holds a Unix time.
	return time.Duration(math.Round(n.Value*(float64(how.unit)/float64(time.Microsecond)))) * time.Microsecond, how, nil
}
