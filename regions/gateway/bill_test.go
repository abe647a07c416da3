package gateway_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/formats/resumeoffer"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
	"github.com/rhumb-lb/rhumb/regions/tenants/outage"
)

func TestBillIsWaivedOnlyAfterTheAgentsOwnOutage(t *testing.T) {
	tenths := func(n int) time.Duration { return time.Duration(n) * 100 * time.Millisecond }
	for name, c := range map[string]struct {
		// Directors are heard every second, except from 10 s until back. All times are in tenths of a second.
		back, begins, ends     int
		state                  outage.State
		outcome                usage.Outcome
		direct, waived, frozen bool
	}{
		"frozen":                            {back: 301, begins: 95, ends: 300, state: outage.Closed, frozen: true, waived: true},
		"read after the freeze":             {back: 301, begins: 300, ends: 300, state: outage.Closed, frozen: true, waived: true},
		"cut off":                           {back: 301, begins: 95, ends: 105, state: outage.Silent, waived: true},
		"delivered just before the freeze":  {back: 301, begins: 95, ends: 105, state: outage.Closed},
		"the client waited":                 {back: 301, begins: 95, ends: 300, state: outage.Alive},
		"the client cannot move":            {back: 301, begins: 95, ends: 300, state: outage.Closed, direct: true},
		"only the client left":              {back: 111, begins: 95, ends: 300, state: outage.Closed},
		"only the client is silent":         {back: 111, begins: 95, ends: 105, state: outage.Silent},
		"begun while directors are down":    {back: 301, begins: 160, ends: 200, state: outage.Closed},
		"delivered as the directors died":   {back: 301, begins: 105, ends: 135, state: outage.Closed},
		"cut off until the write failed":    {back: 301, begins: 95, ends: 200, state: outage.Closed, outcome: usage.Abandoned, waived: true},
		"delivered as the directors return": {back: 301, begins: 305, ends: 330, state: outage.Closed},
		"begun after the outage":            {back: 131, begins: 145, ends: 200, state: outage.Closed},
		"directors have not been heard yet": {back: 111, begins: 1, ends: 2, state: outage.Closed},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			keys, tokens := ring(t, keyring.Key{ID: "team", Limits: quota.Limits{TokensPerDay: 1000}})
			records := make(chan usage.Record, 2)
			o := gateway.DefaultOptions(limitedPod(func(_ http.ResponseWriter, r *http.Request) {
				<-time.After(tenths(c.ends - c.begins))
				meter.FromContext(r.Context()).Tokens = usage.Tokens{Input: 7, Output: 3}
				meter.FromContext(r.Context()).Outcome = c.outcome
			}))
			watch := outage.NewWatch(time.Now)
			o.Policy.Keys, o.Ledger, o.Lost = keys, quota.New("", 0, time.Now()), watch.Lost
			o.Record = func(r *usage.Record) { records <- *r }
			watch.State = func(net.Conn, time.Duration) outage.State { return c.state }
			for second := range 40 {
				for _, at := range []int{min(10*(second+1), 100), c.back + 10*second} {
					defer time.AfterFunc(tenths(at), watch.Heard).Stop()
				}
			}
			if c.frozen {
				defer time.AfterFunc(tenths(100), watch.Tick).Stop()
				defer time.AfterFunc(tenths(300), watch.Tick).Stop()
			}
			r := chatRequest(tokens[0])
			if !c.direct {
				r.Header.Set(resumeoffer.Header, resumeoffer.Ask)
			}
			<-time.After(tenths(c.begins))
			gateway.New(o).ServeHTTP(httptest.NewRecorder(), r)
			if got := <-records; (got.Total() == 0) != c.waived || (got.Reason == "moved") != c.waived {
				t.Errorf("%s: recorded %+v", name, got)
			}
			if used := o.Ledger.Used(time.Now(), "team").TokensPerDay; used != 10 {
				t.Errorf("%s: the key's limits count %d tokens, want 10", name, used)
			}
		})
	}
}
