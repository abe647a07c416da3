package admit_test

import (
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/placement/admit"
)

func TestRequestAboutToExpireLetsOthersPass(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		age, stated time.Duration
		leavers     []time.Duration
		nextClass   core.Class
		want        string
	}{
		"time enough":           {age: 30 * s, stated: 45 * s, want: "old next "},
		"stated":                {age: 40 * s, stated: 45 * s, want: "next old "},
		"the client has stayed": {age: 50 * s, stated: 45 * s, want: "old next "},
		"a lower class":         {age: 40 * s, stated: 45 * s, nextClass: core.ClassLow, want: "old next "},
		"inferred":              {age: 40 * s, leavers: []time.Duration{45 * s, 45 * s, 45 * s}, want: "next old "},
		"unrelated leavers":     {age: 40 * s, leavers: []time.Duration{42 * s, 45 * s, 48 * s}, want: "old next "},
		"a patient client":      {age: 50 * s, leavers: []time.Duration{45 * s, 45 * s, 45 * s}, want: "old next "},
	} {
		lines, now := admit.NewQueues(admit.DefaultOptions()), time.Unix(1e9, 0)
		got, verdict := "", admit.Wait
		offer := func(label string, req admit.Entry, age time.Duration) {
			try := func(time.Time, admit.QueueState) admit.TryResult { return verdict }
			_, _ = lines.Offer(now, req, now.Add(-age), try, func(time.Time, error) { got += label + " " })
		}
		offer("old", admit.Entry{Timeout: c.stated}, c.age)
		offer("next", admit.Entry{Request: core.Request{Class: c.nextClass}}, 0)
		lines.Ended(now, &new(admit.Entry).Request, 20*s, 10*s, false)
		for _, waited := range c.leavers {
			lines.Ended(now, &new(admit.Entry).Request, waited, 0, true)
		}
		verdict = admit.Done
		if lines.Free(now, ""); got != c.want {
			t.Errorf("%s: served %q, want %q", name, got, c.want)
		}
	}
}
