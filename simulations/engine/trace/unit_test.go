package trace

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"
)

// evenTrace returns 50 evenly spaced requests as a table and as JSON Lines.
func evenTrace(column string, first, step float64, hasIDs bool) []string {
	last := "other"
	if hasIDs {
		last = "hash_ids"
	}
	var csv, jsonl strings.Builder
	fmt.Fprintf(&csv, "%s,input_length,output_length,%s\n", column, last)
	for i := range 50 {
		at := strconv.FormatFloat(first+float64(i)*step, 'f', -1, 64)
		fmt.Fprintf(&csv, "%s,500,10,[1]\n", at)
		fmt.Fprintf(&jsonl, `{%q: %s, "input_length": 500, "output_length": 10, %q: [1]}`+"\n", column, at, last)
	}
	return []string{csv.String(), jsonl.String()}
}

func TestUnitOfTime(t *testing.T) {
	const refused, half = 0, 500 * time.Millisecond
	for name, c := range map[string]struct {
		column      string
		first, step float64
		hasIDs      bool
		every       time.Duration
	}{
		"Mooncake":                    {"timestamp", 0, 500, true, half},
		"decimal seconds":             {"timestamp", 0, 0.5, false, refused},
		"decimal seconds with IDs":    {"timestamp", 0, 20.5, true, refused},
		"whole seconds":               {"timestamp", 0, 20, false, refused},
		"whole seconds with IDs":      {"timestamp", 0, 2, true, refused},
		"microseconds with IDs":       {"timestamp", 0, 5e5, true, refused},
		"nanoseconds with IDs":        {"timestamp", 0, 5e8, true, refused},
		"old Unix seconds":            {"timestamp", 1.3e9, 1, true, refused},
		"offsets reach Unix times":    {"timestamp", 1.4e9 - 1000, 500, true, refused},
		"Unix seconds":                {"timestamp", 1.7e9, 0.5, true, half},
		"Unix milliseconds":           {"ts", 1.7e12, 500, false, half},
		"Unix microseconds":           {"time", 1.7e15, 5e5, false, half},
		"Unix nanoseconds":            {"arrival", 1.7e18, 5e8, false, half},
		"Unix seconds named ms":       {"t_ms", 1.7e9, 1, false, refused},
		"Unix milliseconds named us":  {"t_us", 1.7e12, 500, false, refused},
		"Unix milliseconds named s":   {"t_s", 1.7e12, 500, false, refused},
		"named seconds":               {"t_s", 0, 0.5, true, half},
		"named and fast":              {"t_ms", 0, 1, true, time.Millisecond},
		"named, passing Unix times":   {"t_ns", 0, 5e8, false, half},
		"named, starting at 28 min":   {"t_us", 1.7e9, 5e5, false, half},
		"named, at 20 days of uptime": {"t_ms", 1.7e9, 500, false, half},
	} {
		for _, text := range evenTrace(c.column, c.first, c.step, c.hasIDs) {
			got, err := read(strings.NewReader(text))
			switch {
			case c.every == refused:
				if !errors.Is(err, errNameUnit) || !strings.HasPrefix(err.Error(), "line ") {
					t.Errorf("%s: got error %v, want the line and the remedy", name, err)
				}
			case err != nil:
				t.Errorf("%s: %v", name, err)
			case got.Every() != c.every || got.Warnings() != nil:
				t.Errorf("%s: a request every %s with warnings %q, want every %s", name, got.Every(), got.Warnings(), c.every)
			}
		}
	}
}

func TestNoNameImpliesAUnit(t *testing.T) {
	for _, column := range []string{"t", "time", "timestamp", "TIMESTAMP", "ts", "arrival", "arrival_time"} {
		for _, text := range evenTrace(column, 0, 500, false) {
			if _, err := read(strings.NewReader(text)); !errors.Is(err, errNameUnit) {
				t.Errorf("%s: got error %v", column, err)
			}
		}
	}
}

func TestUnixTimesOfTwoUnitsAreRefused(t *testing.T) {
	if _, err := read(strings.NewReader("time,in_tok,out_tok\n1700000000,1,1\n1800000000000,1,1\n")); !errors.Is(err, errNameUnit) {
		t.Errorf("got error %v", err)
	}
}

func TestSparseUnixTimesGetAWarning(t *testing.T) {
	got, err := read(strings.NewReader(evenTrace("time", 1.7e9, 500, false)[0]))
	if err != nil || !strings.Contains(fmt.Sprint(got.Warnings()), "in seconds, which means a request every 8m20s") {
		t.Errorf("got %+v, %v", got, err)
	}
}
