package usage

import (
	"net/url"
	"testing"
)

func FuzzParseFilter(f *testing.F) {
	for _, query := range []string{"", "id=a&show=slowest&limit=500&minutes=60", "limit=0", "limit=501", "minutes=-1", "id=%1b", "show=all"} {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		params, _ := url.ParseQuery(query) // like http.Request, it keeps the valid parameters
		got, err := ParseFilter(params)
		if err != nil {
			return
		}
		if got.Limit < 1 || got.Limit > 500 || got.Minutes < 1 || got.Minutes > 60 || got.ID != "" && RequestID([]string{got.ID}) != got.ID {
			t.Errorf("%q is accepted as %+v", query, got)
		}
	})
}

func TestSinceLeavesOutEarlierRequests(t *testing.T) {
	f, err := ParseFilter(url.Values{"since": {"2026-01-02T15:00:00Z"}, "show": {"slowest"}})
	if err != nil {
		t.Fatal(err)
	}
	got := f.Select([]Request{{Record: Record{ID: "old", Time: f.Since.Add(-1), Took: 9}}, {Record: Record{ID: "new", Time: f.Since}}})
	if len(got) != 1 || got[0].ID != "new" {
		t.Errorf("got %+v", got)
	}
	if _, err := ParseFilter(url.Values{"since": {"15m"}}); err == nil {
		t.Error("a duration is accepted as a time")
	}
}
