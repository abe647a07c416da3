package usage

import (
	"encoding/json"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var noon = time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)

func served(daysAgo int, key string, output int64) *Record {
	return &Record{Time: noon.AddDate(0, 0, -daysAgo), Key: key, Model: "m", Region: "eu", Pod: "p", Outcome: Served, Tokens: Tokens{Input: 10, Cached: 4, Output: output}}
}

func report(t *testing.T, rows []Row, query string) Report {
	t.Helper()
	v, _ := url.ParseQuery(query)
	q, err := ParseQuery(v, noon)
	if err != nil {
		t.Fatal(err)
	}
	return q.Sum(slices.Values(rows))
}

func TestReport(t *testing.T) {
	var rows []Row
	for _, r := range []*Record{
		served(70, "a", 100), served(1, "a", 1), served(0, "b", 2), served(0, "a", 3),
		{Time: noon, Key: "a", Model: "m", Region: "eu", Outcome: Open, Tokens: Tokens{Input: 1, Output: 1, Estimated: true}},
		{Time: noon, Key: "a", Model: "made-up", Outcome: Refused},
		{Time: noon, Key: "a", Model: "m", Pod: "p", Outcome: Served, SpilledFrom: "us"},
	} {
		if row, counts := r.Row(); counts {
			rows = append(rows, row)
		}
	}
	for query, want := range map[string][]Row{
		"": {
			{Key: "a", Model: "m", Requests: 1, Input: 11, Cached: 4, Output: 4, Estimated: 2},
			{Key: "b", Model: "m", Requests: 1, Input: 10, Cached: 4, Output: 2},
		},
		"until=2026-03-09&by=region": {{Region: "eu", Requests: 1, Input: 10, Cached: 4, Output: 1}},
		"since=2025-01-01&by=key,day&key=a": {
			{Day: "2025-12-30", Key: "a", Requests: 1, Input: 10, Cached: 4, Output: 100},
			{Day: "2026-03-09", Key: "a", Requests: 1, Input: 10, Cached: 4, Output: 1},
			{Day: "2026-03-10", Key: "a", Requests: 1, Input: 11, Cached: 4, Output: 4, Estimated: 2},
		},
		"since=2026-03-01&by=model&model=none": {},
	} {
		got := report(t, rows, query)
		if !reflect.DeepEqual(got.Rows, want) || len(got.Warnings) > 0 {
			t.Errorf("%q: got %+v, want rows %+v", query, got, want)
		}
	}
	for _, query := range []string{"since=yesterday", "until=2026-3-1", "since=2026-03-11", "by=pod", "by=key,"} {
		v, _ := url.ParseQuery(query)
		if _, err := ParseQuery(v, noon); err == nil {
			t.Errorf("%q was accepted", query)
		}
	}
}

func TestFloodDoesNotHideOtherRefusals(t *testing.T) {
	var s Sampler
	kept := 0
	for i := range 10_000 {
		key := "flood"
		if i >= 1000 {
			key = strconv.Itoa(i)
		}
		skipped, keep := s.Keep(noon, key, 429)
		if i == 1000 && (!keep || skipped != 1000-refusalsPerKind) {
			t.Errorf("after a flood, another key got %d, %t", skipped, keep)
		}
		if keep {
			kept++
		}
	}
	if kept != refusalsPerSecond {
		t.Errorf("kept %d refusals in one second, want %d", kept, refusalsPerSecond)
	}
}

func FuzzReadRecords(f *testing.F) {
	f.Add("null")
	f.Add(`{"time":"2026-03-10T12:00:00Z","outcome":"served","input_tokens":-1}`)
	f.Add(strings.Repeat("x", 2*maxLine))
	want := served(0, "a\n\"", 1)
	want.Took = Duration(1234 * time.Microsecond)
	line, _ := json.Marshal(want)
	f.Fuzz(func(t *testing.T, before string) {
		var last *Record
		_, _, err := ReadRecords(strings.NewReader(before+"\n"+string(line)+"\r\n"), func(r *Record) {
			if last = r; r.Total() < 0 {
				t.Errorf("got %+v", r)
			}
		})
		if err != nil || !reflect.DeepEqual(last, want) {
			t.Errorf("the last record is %+v, %v; want %+v", last, err, want)
		}
	})
}

func TestRowsHaveTheirOwnDayInUTC(t *testing.T) {
	midnight := time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC).In(time.FixedZone("", -8*3600))
	for _, after := range []time.Duration{-1, 0, 24*time.Hour - 1, 24 * time.Hour, -1, 12 * time.Hour} {
		r := Record{Time: midnight.Add(after), Pod: "pod"}
		if row, _ := r.Row(); row.Day != r.Time.UTC().Format(time.DateOnly) {
			t.Errorf("a record of %v has the day %s", r.Time, row.Day)
		}
	}
}
