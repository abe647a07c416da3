package node

import (
	"encoding/json"
	"net/http"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/director/journal"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// volatile is what differs from run to run in the admin API's answers.
var volatile = []struct {
	shape *regexp.Regexp
	as    string
}{
	{regexp.MustCompile(`"(status_age_ms)":[0-9.]+`), `"$1":AGE`},
	{regexp.MustCompile(`"(made|since|planned)":"[0-9T:.Z+-]+"`), `"$1":"TIME"`},
	{regexp.MustCompile(`"table":"[0-9a-f]{16}"`), `"table":"HASH"`},
	{regexp.MustCompile(`"found":"[^"]+ of 20[0-9-]+"`), `"found":"MAP"`},
	{regexp.MustCompile(`"rtt_ms":[0-9.]+`), `"rtt_ms":RTT`}, // depends on population data
	{regexp.MustCompile(`"decision":"[0-9a-f]{16}"`), `"decision":"ID"`},
	{regexp.MustCompile(`127\.0\.0\.1:[0-9]+`), `ADDR`},
}

func TestAdminAPI(t *testing.T) {
	t.Parallel()
	_, d, _, _ := twoRegions(t)
	for _, c := range []struct {
		call   string
		status int
		want   string // JSON, or a part of the text
	}{
		{"/healthz", http.StatusOK, "ok"},
		{"/metrics", http.StatusOK, `rhumb_director_region_state{region="eu-west",state="ready"} 1`},
		{"/metrics", http.StatusOK, `rhumb_director_region_state{region="eu-west",state="lost"} 0`},
		{"/metrics", http.StatusOK, `rhumb_director_capacity_slots{model="mistral",region="us-east"} 16`},
		{"/metrics", http.StatusOK, `rhumb_director_capacity_slots{model="mistral",region="eu-west"} 0`},
		{"/metrics", http.StatusOK, "rhumb_director_spill_rows_sent_total"},
		{"/api/v1/regions", http.StatusOK, `[
			{"id":"eu-west","state":"ready","confidence":1,"reason":"status fresh, endpoint answers","endpoints":["http://ADDR"],
			"lat":53.35,"lon":-6.26,"status_age_ms":AGE,"heard":"gossip","traffic_share":0,"models":[
				{"name":"llama","pods_taking":3,"slots":24,"in_flight":2,"queued":0,"wait_ms":0,"concurrency":24,
				"requests_per_second":0,"errors_per_second":0,"traffic_share":0,"pods":{"ready":3,"warming":0,"ejected":0,"draining":0,"gone":0}}],
				"addresses":[{"endpoint":"http://ADDR","address":"127.0.0.1","state":"up"}]},
			{"id":"us-east","state":"ready","confidence":1,"reason":"status fresh, endpoint answers","endpoints":["http://ADDR"],
			"lat":38.94,"lon":-77.45,"status_age_ms":AGE,"heard":"gossip","traffic_share":0,"models":[
				{"name":"llama","pods_taking":3,"slots":24,"in_flight":0,"queued":0,"wait_ms":0,"concurrency":24,
				"requests_per_second":0,"errors_per_second":0,"traffic_share":0,"pods":{"ready":3,"warming":0,"ejected":0,"draining":0,"gone":0}},
				{"name":"mistral","pods_taking":2,"slots":16,"in_flight":0,"queued":0,"wait_ms":0,"concurrency":16,
				"requests_per_second":0,"errors_per_second":0,"traffic_share":0,"pods":{"ready":2,"warming":0,"ejected":0,"draining":0,"gone":0}}],
				"addresses":[{"endpoint":"http://ADDR","address":"127.0.0.1","state":"up"}]}]`},
		{"/api/v1/warnings", http.StatusOK, `[]`},
		{"/api/v1/members", http.StatusOK, `[
			{"name":"eu-west/a","role":"agent","region":"eu-west","addr":"ADDR","state":"alive","since":"TIME"},
			{"name":"ns1","role":"director","addr":"ADDR","state":"alive","since":"TIME"},
			{"name":"us-east/a","role":"agent","region":"us-east","addr":"ADDR","state":"alive","since":"TIME"}]`},
		{"/api/v1/clients", http.StatusOK, `"reaches":[]`},
		{"/api/v1/clients", http.StatusOK, `"misplaced":[]`},
		{"/api/v1/views", http.StatusOK, `"member":"us-east/a","accord":"`},
		{"/api/v1/distances", http.StatusOK, `"a":"eu-west","b":"us-east","rtt_ms":`},
		{"/api/v1/explain?client=81.2.69.160&model=llama", http.StatusOK, `{
			"decision":"ID","client":"81.2.69.0/24","cell":"GB","found":"MAP","planned":"TIME","bucket":32,"shares_of_256":{"eu-west":256},"candidates":[
				{"region":"eu-west","state":"ready","rtt_ms":RTT,"rtt_by":"map","wait_ms":0,"load":2,"capacity":24,"target":20.4,"reason":"nearest that can serve"},
				{"region":"us-east","state":"ready","rtt_ms":RTT,"rtt_by":"map","wait_ms":0,"load":0,"capacity":24,"target":20.4,"reason":"next by RTT and queue wait"}]}`},
		{"/api/v1/explain?client=2003::1&model=mistral", http.StatusOK, `{
			"decision":"ID","client":"2003::/48","cell":"DE","found":"MAP","planned":"TIME","bucket":9,"shares_of_256":{"us-east":256},"candidates":[
				{"region":"us-east","state":"ready","rtt_ms":RTT,"rtt_by":"map","wait_ms":0,"load":0,"capacity":16,"target":13.6,"reason":"nearest that can serve"}]}`},
		{"/api/v1/explain?client=8.8.8.0/24", http.StatusOK, `"cell":"US"`},
		{"/api/v1/explain?client=8.8.8.8", http.StatusOK, `"cell":"US"`}, // the zone itself
		{"/api/v1/explain?client=81.2.69.160&model=gpt", http.StatusNotFound, `{"error":"no region serves the model \"gpt\""}`},
		{"/api/v1/explain?client=britain", http.StatusBadRequest, `an IP address, such as 192.0.2.1, or its /24`},
		{"/api/v1/explain?client=81.2.69.160&resolver=perhaps", http.StatusBadRequest, `want true or false`},
		{"/api/v1/explain?client=81.2.69.160&host=chat", http.StatusNotFound, `{"error":"no host \"chat\" in the zone"}`},
		{"/api/v1/explain?client=81.2.69.160&at=noon", http.StatusBadRequest, `want a time like`},
		{"/api/v1/decisions/0123456789abcdef", http.StatusNotFound, `director.journal.path`},
		{"/api/v1/answers?host=chat", http.StatusNotFound, `no host`},
		{"/api/v1/answers", http.StatusOK, `"cell":"GB","people":`},
		{"/api/v1/explain", http.StatusBadRequest, `client: want an IP address`},
		{"/api/v1/overrides", http.StatusOK, `{"holds":[],"lost":[]}`},
	} {
		t.Run(c.call, func(t *testing.T) {
			want := strings.NewReplacer("\n", "", "\t", "").Replace(c.want)
			var status int
			var got string
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("got %d\n%s\nwant %d\n%s", status, got, c.status, want)
				}
			})
			// Retry, because a status can be late on a busy machine.
			rhumbtest.Eventually(t, waitLimit, func() bool {
				status, got = d.call(t, c.call)
				if strings.HasPrefix(want, "[") || strings.HasPrefix(want, "{") {
					return status == c.status && got == want
				}
				return status == c.status && strings.Contains(got, want)
			}, "the wanted answer")
		})
	}
}

// call requests an admin path and masks volatile values.
func (r *running) call(t *testing.T, path string) (status int, text string) {
	t.Helper()
	res, text := get(t, r.adminURL()+path)
	for _, v := range volatile {
		text = v.shape.ReplaceAllString(text, v.as)
	}
	return res.StatusCode, strings.TrimSpace(text)
}

// TestReplay replays decisions by ID and by time.
func TestReplay(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Journal, o.JournalSize = filepath.Join(t.TempDir(), "journal"), 1<<20
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	explain := "/api/v1/explain?client=81.2.69.160&model=llama"
	var told adminapi.Explanation
	rhumbtest.Eventually(t, waitLimit, func() bool {
		res, text := get(t, d.adminURL()+explain)
		return res.StatusCode == http.StatusOK && json.Unmarshal([]byte(text), &told) == nil && told.Candidates[0].State == "ready"
	}, "it decides")
	// A plan takes effect before it is journaled.
	awaitResponse(t, d.adminURL()+"/api/v1/decisions/"+told.ID, http.StatusOK, told.ID)
	for _, path := range []string{"/api/v1/decisions/" + told.ID, explain + "&at=" + time.Now().UTC().Format(time.RFC3339Nano)} {
		var again adminapi.Explanation
		if res, text := get(t, d.adminURL()+path); res.StatusCode != http.StatusOK || json.Unmarshal([]byte(text), &again) != nil {
			t.Errorf("%s: %d %s", path, res.StatusCode, text)
		} else if again.ID != told.ID || len(again.Warnings) > 0 || again.Candidates[0].Region != "eu-west" {
			t.Errorf("%s: %+v, want %+v", path, again, told)
		}
	}
	if res, text := get(t, d.adminURL()+"/api/v1/decisions/0123456789abcdef"); res.StatusCode != http.StatusNotFound {
		t.Errorf("unknown decision ID: %d %s", res.StatusCode, text)
	}

	// Other rules made another table of the same inputs.
	decision, plan, err := d.journal.Find(told.ID)
	if err != nil {
		t.Fatal(err)
	}
	plan.Table, plan.Made = plan.Table+1, plan.Made.Add(time.Second)
	d.journal.Planned(plan)
	for id, model := range map[string]core.ModelName{"00000000000000aa": "llama", "00000000000000bb": "unplanned"} {
		d.journal.Told(journal.Decision{ID: id, At: plan.Made, Table: plan.Table, Model: model, Client: decision.Client, Region: "us-east"})
		var got adminapi.Explanation
		_, text := get(t, d.adminURL()+"/api/v1/decisions/"+id)
		if json.Unmarshal([]byte(text), &got) != nil || got.ID != id || got.Recorded == nil || got.Recorded.Region != "us-east" || !got.Told.IsZero() ||
			!slices.Equal(got.Warnings, []string{computedAgain}) || (len(got.Candidates) > 0) != (model == "llama") {
			t.Errorf("a decision for %s: %s", model, text)
		}
	}
	if _, text := get(t, d.adminURL()+explain+"&at="+plan.Made.UTC().Format(time.RFC3339Nano)); !strings.Contains(text, computedAgain) {
		t.Errorf("at the time of that plan: %s", text)
	}
}

// TestExplainResolver checks that the explanation for a resolver without a client subnet matches its rotating
// answer.
func TestExplainResolver(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Journal, o.JournalSize = filepath.Join(t.TempDir(), "journal"), 1<<20
	earth, err := geo.Default()
	if err == nil {
		o.Geo, err = earth.WithOverrides([]geo.Override{{Prefix: netip.MustParsePrefix("127.0.0.0/24"), Country: "GB"}})
	}
	if err != nil {
		t.Fatal(err)
	}
	o.Rules = weighted(1)
	d := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	m.agent("us-east", virginia, serves("llama", 24, 2))
	rhumbtest.Eventually(t, waitLimit, func() bool { return d.Ready() == nil && len(d.Table().Regions) == 2 }, "the director answers")
	const explain = "/api/v1/explain?client=127.0.0.1&host=chat&resolver=true"
	var e adminapi.Explanation
	rhumbtest.Eventually(t, waitLimit, func() bool { // the rotation may advance between the two requests
		told, err := d.ask(dnstest.Query{Name: "_why.chat.inference.test", Type: "TXT"})
		_, text := get(t, d.adminURL()+explain)
		return err == nil && json.Unmarshal([]byte(text), &e) == nil && e.Turn != nil &&
			slices.Contains(told.TXT, "decision="+e.ID) && slices.Contains(told.TXT, "region="+strings.Join(e.Turn.Regions, ","))
	}, "the same decision")
	if e.Turn.Until.Sub(e.Turn.From) != director.TurnEvery || len(e.Turn.Regions) != 2 || e.Shares["eu-west"] == 0 || e.Shares["us-east"] == 0 {
		t.Fatalf("the explanation omits the rotation: %+v", e)
	}
	awaitResponse(t, d.adminURL()+"/api/v1/decisions/"+e.ID, http.StatusOK, e.ID)
	at := e.Turn.From.Add(time.Minute) // by the newest plan
	_, text := get(t, d.adminURL()+explain+"&at="+at.Format(time.RFC3339))
	var then adminapi.Explanation
	if err := json.Unmarshal([]byte(text), &then); err != nil || then.Turn == nil || !then.Turn.From.Equal(at) {
		t.Errorf("explanation for another time: %s", text)
	}
}

// TestAdminPlan waits for the settled plan: what is planned follows the load.
func TestAdminPlan(t *testing.T) {
	t.Parallel()
	_, d, _, _ := twoRegions(t)
	want := []string{
		`"table":"HASH","made":"TIME"`,
		`{"model":"llama","label":"llama","regions":[{"region":"eu-west","capacity":24,"load":2,"planned":`,
		`{"model":"mistral","label":"mistral","regions":[{"region":"us-east","capacity":16,"load":0,"planned":`,
	}
	rhumbtest.Eventually(t, waitLimit, func() bool {
		_, text := d.call(t, "/api/v1/plan")
		for _, part := range want {
			if !strings.Contains(text, part) {
				return false
			}
		}
		return true
	}, "a plan of both models")
	if _, models := d.call(t, "/api/v1/models"); !strings.HasPrefix(models, "[{\"model\":\"llama\"") {
		t.Errorf("models: %s", models)
	}
}
