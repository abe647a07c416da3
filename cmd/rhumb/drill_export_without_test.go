package main

import (
	"testing"
	"time"
)

func TestExportExclusionTimes(t *testing.T) {
	now := time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"2027-01-05":                   "2027-01-05T00:00:00Z/2027-01-06T00:00:00Z",
		"2027-01-05/2027-01-06":        "2027-01-05T00:00:00Z/2027-01-07T00:00:00Z",
		"2h/30m":                       "2027-01-08T10:00:00Z/2027-01-08T11:30:00Z",
		"2027-01-08T12:00:00+02:00/0s": "2027-01-08T10:00:00Z/2027-01-08T12:00:00Z",
		"30m/2h":                       "",
		"2h":                           "",
		"Tuesday":                      "",
	} {
		query, err := (&exportExclusion{times: []string{text}}).query(now)
		if query.Get("without_time") != want || (err == nil) != (want != "") {
			t.Errorf("%s: got %v, error %v", text, query, err)
		}
	}
}
