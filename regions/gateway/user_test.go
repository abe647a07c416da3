package gateway_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
)

const userHeader = "X-OpenWebUI-User-Email"

// userEcho is a Forwarder that responds with the request's user.
type userEcho struct{ gatewaytest.NoPods }

func (userEcho) Forward(w http.ResponseWriter, _ *http.Request, req *core.Query) {
	_, _ = w.Write([]byte(req.User))
}

func TestWhereARequestNamesItsUser(t *testing.T) {
	const chat = "/v1/chat/completions"
	for _, c := range []struct {
		from, path, members, want string
		spilled                   bool
	}{
		{path: chat, members: `"user":"ann"`},
		{from: "header:" + userHeader, path: chat, members: `"user":"ann"`, want: "bob@example.com"},
		{from: "header:X-Absent", path: chat, members: `"user":"ann"`},
		{from: "body", path: chat, members: `"user" : "Zo\u00eb" `, want: "Zoë"},
		{from: "body", path: chat, members: `"user":42 `, want: "42"},
		{from: "body", path: chat, members: `"user":"ann","safety_identifier":null`, want: "ann"},
		{from: "body", path: chat, members: `"user":{"id":"ann"},"extra_body":{"user":"ann"},"metadata":"ann"`},
		{from: "body", path: "/v1/responses", members: `"safety_identifier":"cy","user":"ann"`, want: "cy"},
		{from: "body", path: "/v1/messages", members: `"metadata": {"user_id":"{\"device_id\":\"d1\",\"session_id\":\"s\"}"}`, want: "d1"},
		{from: "body", path: "/v1/messages", members: `"metadata": {"user_id":"{\"device_id\":\"d1\"}"}`, want: `{"device_id":"d1"}`},
		{from: "body", path: "/v1/messages", members: `"user":"user_` + strings.Repeat("a", 64) + `_account__session_s"`, want: strings.Repeat("a", 64)},
		{from: "body", path: "/v1/messages", members: `"user":"user_7_account_a_session_s"`, want: "user_7_account_a_session_s"},
		{from: "body", path: "/v1/messages", members: `"metadata": {"a":{"user_id":"x"},"user_id":"di"}`, want: "di"},
		{from: "body", path: chat, members: `"user":"ann"`, spilled: true, want: "guest"},
	} {
		keys, tokens := ring(t, keyring.Key{ID: "app", UserFrom: c.from})
		var recorded string
		g := gateway.New(gateway.Options{
			Forward: userEcho{}, Policy: gateway.Policy{Keys: keys}, Record: func(r *usage.Record) { recorded = r.User },
			VerifySpill: func(*http.Request, time.Time) (core.SpilledIn, error) {
				return core.SpilledIn{From: "eu", Model: "llama", Key: "app", User: "guest"}, nil
			},
		})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, c.path, strings.NewReader(`{"model":"llama",`+c.members+"}"))
		r.Header.Set("X-Api-Key", tokens[0])
		r.Header.Add(userHeader, "before the proxy")
		r.Header.Add(userHeader, "bob@example.com")
		if c.spilled {
			r.Header.Set("Rhumb-Spill", "token")
		}
		w := httptest.NewRecorder()
		g.ServeHTTP(w, r)
		if w.Body.String() != c.want || recorded != c.want {
			t.Errorf("%+v: forwarded as %q and recorded as %q", c, w.Body, recorded)
		}
	}
}

// addApp replaces the keys by one that names its users, and returns a function that generates 10 tokens for one.
func (g *teamGateway) addApp(limits, perUser quota.Limits) func(user string) *httptest.ResponseRecorder {
	keys, tokens := ring(g.t, keyring.Key{ID: "app", Limits: limits, UserFrom: "header:" + userHeader, UserLimits: perUser})
	g.edit(func(p *gateway.Policy) { p.Keys = keys })
	return func(user string) *httptest.ResponseRecorder {
		return generates(10).send(g, tokens[0], userHeader, user)
	}
}

func TestUsersHaveLimitsWithinTheKeys(t *testing.T) {
	for _, perUser := range []quota.Limits{{RequestsPerMinute: 1}, {TokensPerMinute: 10}, {TokensPerDay: 10}, {TokensPerMonth: 10}, {Budget: 10 * cent}} {
		withTeam(t, quota.Limits{}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
			send := g.addApp(quota.Limits{RequestsPerMinute: 3}, perUser)
			expectResponse(t, send("ann"), 200)
			for range 3 { // which must not count toward the key's limit
				expectText(t, send("ann"), "this user of the API key app has")
			}
			expectResponse(t, send(""), 200)
			expectText(t, send(""), "name no user count as one")
			expectResponse(t, send("bob"), 200)
			expectText(t, send("invented"), "this API key has reached its limit of 3 requests")
		})
	}
}

func TestCorrectionReachesAUsersBudget(t *testing.T) {
	withTeam(t, quota.Limits{}, quota.Limits{}, func(t *testing.T, g *teamGateway) {
		g.options.Months, g.options.Registry = quota.NewMonthly("", 0, time.Now()), nil
		g.Gateway = gateway.New(g.options)
		send := g.addApp(quota.Limits{}, quota.Limits{Budget: 10 * cent})
		expectResponse(t, send("ann"), 200)
		store, record := totals.New("", time.Now), g.lastRecord()
		record.Pod = "p"
		store.Begin("")
		store.Add(&record)
		expectResponse(t, send("ann"), 429)
		g.edit(func(p *gateway.Policy) { correctToday(&p.Book, cent/2) })
		store.SetTerms(budget.TermsOf(&g.options.Policy.Book))
		totals.AdjustBudgets(store, g.options.Months, time.Now)
		expectResponse(t, send("ann"), 200)
		expectResponse(t, send("ann"), 429)
	})
}
