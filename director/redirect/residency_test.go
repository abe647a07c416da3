package redirect

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/internal/core"
)

func TestRedirectsKeepToGeographies(t *testing.T) {
	in := func(id core.RegionID, state director.State, labels ...string) director.Candidate {
		return director.Candidate{Region: id, State: state, Geographies: labels, Endpoints: []core.Endpoint{{Scheme: "http", Host: string(id), Port: 80}}}
	}
	addr := serve(t, options(&fakeDecider{choice: director.Decision{Residency: "eu", Candidates: []director.Candidate{
		in("paris", director.Ready, "eu"), in("berlin", director.Ready, "de", "eu"), in("rome", director.Draining, "eu", "it"),
	}}}))
	const path = "/v2/models/llama/generate"
	for header, want := range map[string]struct {
		status           int
		location, reason string
	}{
		"":                           {307, "http://paris:80" + path + "?rhumb_geography=eu", ""},
		"Rhumb-Geography: de\r\n":    {307, "http://berlin:80" + path + "?rhumb_geography=eu%3Bde", ""},
		"Rhumb-Geography: it\r\n":    {307, "http://rome:80" + path + "?rhumb_geography=eu%3Bit", ""},
		"Rhumb-Geography: us\r\n":    {503, "", "residency"},
		"Rhumb-Geography: de fr\r\n": {400, "", ""},
	} {
		res, body := ask(t, addr, post(path, header, "{}"))
		if res.StatusCode != want.status || res.Header.Get("Location") != want.location || res.Header.Get("Rhumb-Reason") != want.reason {
			t.Errorf("%q: got %d %v %s", header, res.StatusCode, res.Header, body)
		}
	}
	_, body := ask(t, addr, "GET /v1/route?rhumb_geography=de HTTP/1.1\r\nHost: route.inference.test\r\n\r\n")
	if strings.Contains(body, "paris") || !strings.Contains(body, `"geographies":["de","eu"]`) || !strings.Contains(body, `"geography":"eu;de"`) {
		t.Errorf("got the route %s", body)
	}
}

func TestRedirectsCarryTheRegionsOfTheirName(t *testing.T) {
	const path = "/v2/models/llama/generate"
	paris := []director.Candidate{{Region: "paris", State: director.Ready, Endpoints: []core.Endpoint{{Scheme: "http", Host: "paris", Port: 80}}}}
	for _, c := range []struct {
		decision     director.Decision
		query, route string
	}{
		{director.Decision{}, "", `]}`},
		{director.Decision{HasBoundNames: true}, "?rhumb_only=%2A", `],"only":"*"}`},
		{director.Decision{HasBoundNames: true, Residency: "eu;@paris,@bern"}, "?rhumb_geography=eu&rhumb_only=paris%2Cbern", `],"geography":"eu","only":"paris,bern"}`},
		{
			director.Decision{HasBoundNames: true, BoundModels: map[core.ModelName]core.Residency{"a": "eu", "b": "@bern"}},
			"?rhumb_only=%2A", `],"bound_models":{"a":"eu"},"only":"*","models_only":{"b":"bern"}}`,
		},
	} {
		c.decision.Candidates = paris
		addr := serve(t, options(&fakeDecider{choice: c.decision}))
		if res, _ := ask(t, addr, post(path, "", "{}")); res.Header.Get("Location") != "http://paris:80"+path+c.query {
			t.Errorf("got the location %s, want the query %q", res.Header.Get("Location"), c.query)
		}
		if _, body := ask(t, addr, "GET /v1/route HTTP/1.1\r\nHost: route.inference.test\r\n\r\n"); !strings.HasSuffix(strings.TrimSpace(body), c.route) {
			t.Errorf("got the route %s, want it to end in %s", body, c.route)
		}
	}
}

func TestListedCNAMEHasTheRulesOfItsName(t *testing.T) {
	h := Handler{zone: "inference.test", opts: Options{CNAMEs: func(host string) (string, bool) { return "chat-eu", host == "llm.example.test" }}}
	if listed, other := h.label("LLM.example.test.:8443"), h.label("other.example.test"); listed != "chat-eu" || other != "" {
		t.Errorf("got the labels %q and %q", listed, other)
	}
}

// neverInUS is a Decider whose models are expected back in all other geographies.
type neverInUS struct{ *fakeDecider }

func (neverInUS) IsOutOfReach(_ string, _ core.ModelName, asked core.Residency) bool {
	return asked == "us"
}

func TestSDKsDoNotRetryForAModelThatIsOutOfReach(t *testing.T) {
	decider := &fakeDecider{err: ErrResidency}
	o := options(decider)
	o.Decider = neverInUS{decider}
	addr := serve(t, o)
	for geography, want := range map[string]string{"us": "false", "eu": ""} {
		res, body := ask(t, addr, post("/v2/models/llama/generate", "Rhumb-Geography: "+geography+"\r\n", "{}"))
		if res.Header.Get("X-Should-Retry") != want {
			t.Errorf("%s: got %v %s", geography, res.Header, body)
		}
	}
}
