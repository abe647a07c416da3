package access

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestNothingChangesBesideAnOlderMember(t *testing.T) {
	const ( // as those releases report
		v090 = `"version":"v0.0.0-20270108-98eb6d15","generation":9,"trusts_jobs":true`
		v080 = `"version":"v0.0.0-20270105-9fcabc99","corrects_prices":true,"names_users":true,"trusts_jobs":true`
	)
	development := strings.Trim(string(diagnostics.Of(diagnostics.Attach(slog.New(slog.DiscardHandler), "(devel)")).Encode()), "{}")
	agent := func(name, report string) string {
		return fmt.Sprintf(`{"name":%q,"role":"agent","region":%q,%s}`, name, name[:2], report)
	}
	fleet := func(director string, agents ...string) string {
		return `{"director":"ns1","members":[` + strings.Join(append(agents, `{"name":"ns1",`+director+`}`), ",") + `]}`
	}
	for name, c := range map[string]struct {
		overview, refusal, warning string
		took                       time.Duration
	}{
		"this release and the previous": {overview: fleet(v090, agent("eu/a", development), agent("us/a", v090))},
		"a later release":               {overview: fleet(development, agent("eu/a", `"version":"v9","generation":99`))},
		"an older agent":                {overview: fleet(v090, agent("eu/a", v080), agent("us/a", v080)), refusal: "0.9.0 or later: upgrade and restart eu/a, us/a."},
		"an older director":             {overview: fleet(v080, agent("eu/a", v080)), refusal: "restart ns1."},
		"a director without members":    {overview: `{"director":"ns1"}`, refusal: "restart ns1."},
		"a gateway without members":     {overview: `{"standalone":true}`, refusal: "restart the running gateway."},
		"an older gateway":              {overview: `{"standalone":true,"director":"a","members":[{"name":"a",` + v080 + `}]}`, refusal: "restart the running gateway."},
		"no report":                     {overview: fleet(v090, agent("eu/a", `"down":false`)), warning: "must be 0.9.0 or later: eu/a", took: startWait},
		"an outage":                     {overview: fleet(v090, agent("eu/a", v090+`,"down":true`))},
		"an outage of doubtful members": {overview: fleet(v090, agent("eu/a", v080+`,"down":true`), agent("us/a", `"down":true`)), warning: "or later: eu/a, us/a"},
		"a replaced agent":              {overview: fleet(v090, agent("eu/a", v080+`,"down":true`), agent("eu/b", v090))},
		"no overview":                   {overview: "unreadable", refusal: ErrUnchecked.Error()},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			began := time.Now()
			warnings, err := CheckReleases(t.Context(), cannedStore{bodies: map[string]string{overviewPath: c.overview}}.Fetch)
			if (err == nil) != (c.refusal == "") || !strings.Contains(fmt.Sprint(err), c.refusal) || time.Since(began) != c.took {
				t.Errorf("%s: got %v after %v, want %q", name, err, time.Since(began), c.refusal)
			}
			if got := strings.Join(warnings, ""); (got == "") != (c.warning == "") || !strings.HasSuffix(got, c.warning) {
				t.Errorf("%s: got the warning %q, want %q", name, got, c.warning)
			}
			if errors.Is(err, ErrUnchecked) != (name == "no overview") {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

func TestAChangeWaitsForALateReport(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		reported := time.Now().Add(startWait / 2)
		warnings, err := CheckReleases(t.Context(), func(_ context.Context, _ string, out any) error {
			m := diagnostics.Member{Name: "eu/a"}
			if time.Now().After(reported) {
				m.Version, m.Generation = "v1", 9
			}
			body, _ := json.Marshal(adminapi.Overview{Members: []diagnostics.Member{m}})
			return json.Unmarshal(body, out)
		})
		if err != nil || warnings != nil {
			t.Error(warnings, err)
		}
	})
}
