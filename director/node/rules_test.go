package node

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/director/policy"
	"github.com/rhumb-lb/rhumb/director/redirect"
	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/dnsserver"
	"github.com/rhumb-lb/rhumb/dnsserver/dnssec"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

func chatIn(only ...core.RegionID) zonerules.Rule {
	return zonerules.Name{Label: "chat", Model: "llama", Only: only}
}

// weighted returns rules that split the clients of chat between two regions.
func weighted(inEurope int) []zonerules.Rule {
	return []zonerules.Rule{
		zonerules.Name{Label: "chat", Model: "llama", Policy: "split"},
		zonerules.Policy{Name: "split", Kind: policy.Weighted, To: []policy.Choice{{Region: "eu-west", Weight: inEurope}, {Region: "us-east", Weight: 1}}},
	}
}

func previewQuery(rules ...zonerules.Rule) string {
	var changes []changeset.Change
	for _, rule := range rules {
		changes = append(changes, zonerules.Change(rule))
	}
	return base64.RawURLEncoding.EncodeToString(must(json.Marshal(changes)))
}

// submit signs a change, and waits until the director takes it.
func (m *members) submit(d *running, c changeset.Change) {
	m.t.Helper()
	operator := must(m.fleet.Issue(fleet.Request{Role: fleet.RoleOperator, Name: "alice"}, time.Now()))
	c.Follow(nil, "ns1", time.Now())
	batch := must(changeset.Sign(operator, c))
	rhumbtest.Eventually(m.t, waitLimit, func() bool { return d.gossip.SubmitChanges(&batch) == nil }, "the director takes the change")
}

// awaitChat waits until the director sends a client in London to a region, or denies the name if that is "".
func (r *running) awaitChat(want core.RegionID) {
	r.t.Helper()
	rhumbtest.Eventually(r.t, waitLimit, func() bool {
		if want == "" {
			reply, _ := r.ask(dnstest.Query{Name: "chat.inference.test"})
			return reply.Rcode == "NXDOMAIN"
		}
		_, isNamed := r.loop.state.Load().lookupHost("chat")
		d, err := r.answerer.Decide("chat", "llama", netip.MustParseAddr("81.2.69.142"))
		return isNamed && err == nil && d.Candidates[0].Region == want
	}, "chat leads to "+string(want))
}

func TestSignedRuleWinsOverTheFilesAtEveryDirector(t *testing.T) {
	t.Parallel()
	m, one, _, _ := twoRegions(t)
	o := m.options()
	o.Gossip, o.Rules = m.gossip("ns2", fleet.Request{Role: fleet.RoleDirector, Name: "ns2"}), []zonerules.Rule{chatIn()}
	two := m.director(o)
	two.awaitChat("eu-west")
	rhumbtest.Eventually(t, waitLimit, func() bool {
		return strings.Contains(fmt.Sprint(one.warnings()), "and ns1 route by different rules")
	}, "the director without the name reports the other")

	m.submit(one, zonerules.Change(chatIn("us-east")))
	one.awaitChat("us-east")
	two.awaitChat("us-east")
	rhumbtest.Eventually(t, waitLimit, func() bool { return len(*one.directorWarnings.Load()) == 0 }, "the directors agree")

	m.submit(one, changeset.Change{Kind: changeset.ZoneName, Name: "chat", Remove: true})
	one.awaitChat("")
	two.awaitChat("eu-west")
}

// Each step gives the same answers whether the director reloads or restarts.
func TestFilesApplyAlikeOnReloadAndRestart(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		m := newMembers(t)
		o := m.options()
		o.Rules, o.StateFile = []zonerules.Rule{chatIn()}, filepath.Join(t.TempDir(), "state")
		o.Gossip.ChangesFile = o.StateFile + ".changes"
		d := m.director(o)
		m.agent("eu-west", dublin, serves("llama", 24, 2))
		m.agent("us-east", virginia, serves("llama", 24, 2))
		d.awaitChat("eu-west")
		copied := zonerules.Change(chatIn())
		copied.Copy = true
		m.submit(d, copied)
		rhumbtest.Eventually(t, waitLimit, func() bool { return len(d.rules.Load().Listed) == 1 }, "the director has the copy")
		for _, step := range []struct {
			rules []zonerules.Rule
			want  core.RegionID
		}{{[]zonerules.Rule{chatIn("us-east")}, "us-east"}, {nil, ""}} {
			if o.Rules = step.rules; restarts {
				o.Gossip.Bind, o.Registry = d.gossip.Addrs()[0], nil
				d.stop()
				_ = d.end() // checked when the test ends
				d = m.director(o)
			} else if err := d.Reload(o); err != nil {
				t.Fatal(err)
			}
			d.awaitChat(step.want)
		}
	}
}

func TestDirectorWithoutThePolicyRoutesNobody(t *testing.T) {
	t.Parallel()
	_, d, _, _ := twoRegions(t)
	w := *d.loop.state.Load()
	set := *w.settings
	set.awaitsPolicy, w.settings, w.complete = true, &set, true
	a := *d.answerer
	a.state = new(atomic.Pointer[routingState])
	a.state.Store(&w)
	client := dnsserver.Client{Prefix: netip.MustParsePrefix("81.2.69.0/24")}
	for name, want := range map[string]dnsserver.Result{
		"": dnsserver.Unsure, "llama.": dnsserver.Unsure, "chat.": dnsserver.Unsure, "eu-west.region.": dnsserver.Found,
	} {
		if _, _, got := a.Lookup(name+"inference.test.", client); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
	if _, err := a.Decide("", "llama", client.Prefix.Addr()); !errors.Is(err, redirect.ErrNotReady) {
		t.Errorf("redirect: %v", err)
	}
}

func TestPreviewShowsMovesAndSurvivalAndChangesNothing(t *testing.T) {
	t.Parallel()
	_, d, _, _ := twoRegions(t)
	preview := func(rules ...zonerules.Rule) adminapi.ZonePreview {
		res, text := get(t, d.adminURL()+adminapi.ZonePreviewPath+"?changes="+previewQuery(rules...))
		if res.StatusCode != http.StatusOK {
			t.Fatal(text)
		}
		return decode[adminapi.ZonePreview]([]byte(text))
	}
	var bound adminapi.ZonePreview
	rhumbtest.Eventually(t, waitLimit, func() bool {
		bound = preview(zonerules.Name{Label: "llama", Model: "llama", Only: []core.RegionID{"us-east"}})
		return len(bound.Moves) > 0 && len(bound.Survival) > 0
	}, "binding the name has an effect")
	if m := bound.Moves[0]; m.From != "eu-west" || m.To != "us-east" || m.Share < 0.25 {
		t.Errorf("got %+v, want many clients to move from eu-west to us-east", m)
	}
	if s := bound.Survival[0]; s.Model != "llama" || !slices.Equal(s.Needs, []string{"us-east"}) {
		t.Errorf("got %+v, want llama to need us-east", s)
	}
	if hosts := d.loop.state.Load().settings.hosts; len(hosts) > 0 {
		t.Errorf("the preview has applied %+v", hosts)
	}
	for want, rule := range map[string]zonerules.Rule{
		`there is no policy "split"`: weighted(1)[0],
		"relative to the zone":       zonerules.Name{Label: "chat.inference.test"},
		"US-CA":                      zonerules.Policy{Name: "west", Kind: policy.Geo, To: []policy.Choice{{Region: "us-east", Places: []string{"US-CA"}}}},
	} {
		if got := preview(rule).Problems; len(got) != 1 || !strings.Contains(got[0], want) {
			t.Errorf("%s: got %q, want %q", rule.Ref(), got, want)
		}
	}
}

func TestPreviewPromisesNoSurvivalBesideANameWithoutARegion(t *testing.T) {
	t.Parallel()
	_, d, _, _ := twoRegions(t)
	boundTo := func(only ...core.RegionID) zonerules.Rule {
		return zonerules.Name{Label: "llama", Model: "llama", Only: only}
	}
	d.zoneMu.Lock()
	o := d.current
	d.zoneMu.Unlock()
	o.Rules = []zonerules.Rule{boundTo("us-east")}
	if err := d.Reload(o); err != nil {
		t.Fatal(err)
	}
	preview := func(rule zonerules.Rule) adminapi.ZonePreview {
		_, text := get(t, d.adminURL()+adminapi.ZonePreviewPath+"?changes="+previewQuery(rule))
		return decode[adminapi.ZonePreview]([]byte(text))
	}
	rhumbtest.Eventually(t, waitLimit, func() bool {
		freed := preview(boundTo("us-east", "eu-west"))
		return len(freed.Moves) > 0 && len(freed.Survival) > 0
	}, "a second region changes the verdict")
	got := preview(boundTo("us-eats"))
	if len(got.Moves) == 0 || !strings.Contains(got.Moves[0].Description, "no region could take") || len(got.Survival) > 0 {
		t.Errorf("got %+v, want clients without a region, and no verdict", got)
	}
}

func TestDifferenceIsTimedFromItsStart(t *testing.T) {
	began := time.Unix(1000, 0)
	announced := map[string]gossip.Address{"same": {Rest: 1}, "old": {Rest: 2}, "new": {Rest: 3}, "dead": {Rest: 4}}
	before := map[string]time.Time{"old": began, "same": began}
	got := differingSince(before, 1, announced, []string{"same", "old", "new", "silent"}, began.Add(time.Minute))
	if want := map[string]time.Time{"old": began, "new": began.Add(time.Minute)}; !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Directors compare exactly the options that affect answers.
func TestDigestOfOptions(t *testing.T) {
	digest := func(o Options) uint64 {
		inForce, _ := o.withRules(nil, nil)
		return inForce.digest()
	}
	was := DefaultOptions()
	was.Geo, was.Rules = mapWithCountry(t, "JP"), weighted(1)
	for name, change := range map[string]func(o *Options){
		"serial":           func(o *Options) { o.Zone.Serial++ },
		"static records":   func(o *Options) { o.Zone.Static = []string{"@ TXT hello"} },
		"name servers":     func(o *Options) { o.Zone.NS = []dnsserver.NameServer{{Name: "ns9"}} },
		"policies":         func(o *Options) { o.Rules = weighted(2) },
		"an override":      func(o *Options) { o.Geo = mapWithCountry(t, "KR") },
		"TTL":              func(o *Options) { o.TTL++ },
		"hold":             func(o *Options) { o.Hold++ },
		"route's address":  func(o *Options) { o.RouteAddrs = []netip.Addr{netip.MustParseAddr("192.0.2.1")} },
		"redirect's names": func(o *Options) { o.Location = redirect.ByEndpoint },
		"redirect's port":  func(o *Options) { o.Port++ },
		"redirect's kind":  func(o *Options) { o.Scheme = "http" },
		"not the keys":     func(o *Options) { o.Zone.Keys = &dnssec.Keys{} },
		"not the proxies":  func(o *Options) { o.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")} },
		"not the token":    func(o *Options) { o.Admin.Token = "other" },
	} {
		is := was
		change(&is)
		if counts := !strings.HasPrefix(name, "not "); (digest(is) != digest(was)) != counts {
			t.Errorf("%s: changes the digest: %v, want %v", name, !counts, counts)
		}
	}
	again := was
	again.Geo, again.Rules = mapWithCountry(t, "JP"), weighted(1)
	if digest(again) != digest(was) {
		t.Error("rereading the configuration changed its digest")
	}
}
