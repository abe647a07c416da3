package fleetusage

import (
	"encoding/json"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestFilesAreSearchedOnlyIfNoAgentRemembersARequest(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		w := newWorld(t, "ns1")
		var searches atomic.Int64
		for _, name := range []string{"eu", "us"} {
			w.start(name+"/a", "").handler = http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
				f, _ := usage.ParseFilter(r.URL.Query())
				if f.Files {
					searches.Add(1)
				}
				var found usage.Requests
				if f.ID == name+"-recent" || f.Files && f.ID == name+"-old" {
					found.Requests = []usage.Request{{Record: usage.Record{ID: f.ID}}}
				}
				_ = json.NewEncoder(out).Encode(found)
			})
		}
		for _, test := range []struct {
			id              string
			files           bool
			found, searches int
		}{{"eu-recent", true, 1, 0}, {"eu-old", true, 1, 2}, {"eu-old", false, 0, 0}} {
			got := w.directors[0].Requests(t.Context(), usage.Filter{ID: test.id, Files: test.files, Limit: 10})
			if n := int(searches.Swap(0)); len(got.Requests) != test.found || n != test.searches || got.Warnings != nil {
				t.Errorf("%+v: got %+v after %d searches", test, got, n)
			}
		}
	})
}
