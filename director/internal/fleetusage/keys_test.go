package fleetusage

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestKeys(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		read := func(agents map[string]any) keylist.List {
			c, _ := fakeFleet(agents)
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			go func() { _ = c.Run(ctx) }()
			return c.Keys(ctx, usage.Filter{})
		}
		today := time.Now().UTC().Format(time.DateOnly)
		used := totals.New("", time.Now)
		used.Begin("eu/keyless")
		used.Add(&usage.Record{Time: time.Now(), Key: "alice", Region: "eu", Pod: "p", Outcome: usage.Served})
		got := read(map[string]any{
			"ap/stalled": hangs{},
			"eu/keyless": used,
			"us/a":       keylist.List{Total: 2, Keys: []keylist.Key{{ID: "alice", LastUsed: "1999-12-30"}, {ID: "bob"}}},
		})
		if want := []keylist.Key{{ID: "alice", LastUsed: today}, {ID: "bob"}}; !reflect.DeepEqual(got.Keys, want) {
			t.Errorf("got %+v, want %+v", got.Keys, want)
		}
		if len(got.Warnings) != 1 || !strings.Contains(got.Warnings[0], "ap/stalled") {
			t.Errorf("got the warnings %q, want one about the stalled agent", got.Warnings)
		}
		if got = read(map[string]any{"eu/a": notFound{}}); got.Keys == nil || !strings.Contains(got.Warnings[0], "status 404") {
			t.Errorf("without any list: got %+v", got)
		}
	})
}
