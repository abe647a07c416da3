package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/zonerules"
	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/dnsserver/update"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
)

// texts queries a director for TXT records.
func texts(t *testing.T, d *running, name string) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	reply, err := dnstest.Ask(ctx, dnstest.Query{Server: d.Addrs()[0], Name: name, Type: "TXT"})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(reply.TXT)
	return reply.TXT
}

// TestChallenges sets ACME records through nsupdate (UDP and TCP) and the admin API, and checks that both
// directors serve them at once.
func TestChallenges(t *testing.T) {
	t.Parallel()
	nsupdate, err := exec.LookPath("nsupdate")
	if err != nil {
		t.Skip("nsupdate is not installed (Debian: bind9-dnsutils)")
	}
	const secret, other = "c2VjcmV0IHNlY3JldCBzZWNyZXQgc2VjcmV0IHNlY3I=", "b3RoZXIgb3RoZXIgb3RoZXIgb3RoZXIgb3RoZXIgb3Ro"
	keys, err := update.ParseKeys(`key "cert-manager" { algorithm hmac-sha256; secret "` + secret + `"; };`)
	if err != nil {
		t.Fatal(err)
	}
	m := newMembers(t)
	o := m.options()
	o.UpdateKeys = keys
	one := m.director(o)
	o = m.options()
	o.UpdateKeys, o.Gossip = keys, m.gossip("ns2", fleet.Request{Role: fleet.RoleDirector, Name: "ns2"})
	two := m.director(o)
	m.agent("eu-west", dublin, serves("llama", 24, 2))
	rhumbtest.Eventually(t, waitLimit, func() bool {
		return len(one.directors()) == 1 && len(two.directors()) == 1 && one.Ready() == nil && two.Ready() == nil
	}, "the directors see each other, and answer")

	send := func(flags, key string, lines ...string) (string, error) {
		t.Helper()
		at := one.Addrs()[0]
		script := fmt.Sprintf("server %s %d\nzone inference.test\n%s\nsend\n", at.Addr(), at.Port(), strings.Join(lines, "\n"))
		ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
		defer cancel()
		c := exec.CommandContext(ctx, nsupdate, append(strings.Fields(flags), "-y", "hmac-sha256:cert-manager:"+key)...)
		c.Stdin = strings.NewReader(script)
		out, err := c.CombinedOutput()
		return string(out), err
	}
	first, second := strings.Repeat("a", 43), strings.Repeat("B", 42)+"-"
	const apex, model = "_acme-challenge.inference.test", "_acme-challenge.llama.inference.test"
	for _, flags := range []string{"", "-v"} { // -v is TCP
		if out, err := send(flags, secret, "update add "+apex+" 60 TXT "+first, "update add "+apex+" 60 TXT "+second, "update add "+model+" 60 TXT "+first); err != nil {
			t.Fatalf("nsupdate %s: %v\n%s", flags, err, out)
		}
		for _, d := range []*running{two, one} {
			if got := append(texts(t, d, apex), texts(t, d, model)...); !slices.Equal(got, []string{second, first, first}) {
				t.Errorf("%s answers %v", d.opts.Gossip.Name, got)
			}
		}
		if out, err := send(flags, secret, "update delete "+apex+" TXT "+first, "update delete "+model+" TXT"); err != nil {
			t.Fatalf("nsupdate %s: %v\n%s", flags, err, out)
		}
		for _, d := range []*running{two, one} {
			if got := append(texts(t, d, apex), texts(t, d, model)...); !slices.Equal(got, []string{second}) {
				t.Errorf("%s answers %v after a removal", d.opts.Gossip.Name, got)
			}
		}
	}
	for what, c := range map[string]struct{ key, line string }{
		"another key":      {other, "update add " + apex + " 60 TXT " + first},
		"another type":     {secret, "update add " + apex + " 60 A 192.0.2.1"},
		"another name":     {secret, "update add llama.inference.test 60 TXT " + first},
		"another text":     {secret, "update add " + apex + " 60 TXT v=spf1"},
		"all of a name":    {secret, "update delete llama.inference.test"},
		"a prerequisite":   {secret, "prereq yxdomain inference.test\nupdate add " + apex + " 60 TXT " + first},
		"what is not ours": {secret, "update add _acme-challenge.example.org 60 TXT " + first},
	} {
		if out, err := send("", c.key, c.line); err == nil {
			t.Errorf("%s is taken:\n%s", what, out)
		}
	}
	if got := texts(t, one, apex); !slices.Equal(got, []string{second}) {
		t.Errorf("a rejected update changed the records: %v", got)
	}
	body := fmt.Sprintf(`{"name": %q, "value": %q, "remove": true}`, apex+".", second)
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, one.adminURL()+"/api/v1/challenges", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK || strings.TrimSpace(string(text)) != "[]" {
		t.Errorf("the admin API says %s: %s %v", res.Status, text, err)
	}
	if got := texts(t, two, apex); len(got) != 0 {
		t.Errorf("after a removal by the admin API: %v", got)
	}
}

// TestMembersPresentOnlyTheirOwnChallenges checks the path from a region's agent to the directors' DNS answers.
func TestMembersPresentOnlyTheirOwnChallenges(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	d := m.director(m.options())
	eu := m.agent("eu-west", dublin, serves("llama", 24, 2))
	m.agent("us-east", dublin, serves("llama", 24, 2))
	value := strings.Repeat("a", 43)
	proof := func(host string) []gossip.DNSChallenge {
		return []gossip.DNSChallenge{{Name: "_acme-challenge." + host, Value: value}}
	}
	for host, member := range map[string]interface {
		PresentChallenges(context.Context, []gossip.DNSChallenge) error
	}{"eu-west.region.inference.test": eu, "route.inference.test": d} {
		rhumbtest.Eventually(t, waitLimit, func() bool { return member.PresentChallenges(t.Context(), proof(host)) == nil }, "the director accepts "+host)
		if got := texts(t, d, "_acme-challenge."+host); !slices.Equal(got, []string{value}) {
			t.Errorf("the challenge of %s has the values %v", host, got)
		}
	}
	for _, host := range []string{"us-east.region.inference.test", "us-east.route.inference.test", "region.inference.test"} {
		rhumbtest.Eventually(t, waitLimit, func() bool {
			return strings.Contains(fmt.Sprint(eu.PresentChallenges(t.Context(), proof(host))), "may not serve")
		}, "the director refuses "+host)
		if got := texts(t, d, "_acme-challenge."+host); len(got) > 0 {
			t.Errorf("the challenge of %s has the values %v", host, got)
		}
	}
}

func TestChallengesFollowGeographiesAndRevocations(t *testing.T) {
	t.Parallel()
	m := newMembers(t)
	o := m.options()
	o.Rules = []zonerules.Rule{
		zonerules.Name{Label: "chat.eu", Model: "llama", Geographies: []string{"eu"}},
		zonerules.Name{Label: "chat.any", Model: "llama"}, zonerules.Name{Label: "llama", Model: "llama"},
	}
	d := m.director(o)
	us := m.agent("us-east", virginia, serves("llama", 24, 2))
	present := func(host string, geographies ...string) error {
		from := *us.Identity().Cert
		from.Grant.Geographies = geographies
		proof := gossip.DNSChallenge{Name: "_acme-challenge." + host + ".inference.test", Value: strings.Repeat("a", 43)}
		return d.handleChallenges(&from, "us-east/a", []gossip.DNSChallenge{proof}, time.Now())
	}
	rhumbtest.Eventually(t, waitLimit, func() bool { return present("chat.any", "us") == nil }, "the director accepts an unbound name")
	if err := present("chat.eu", "us"); err == nil {
		t.Error("a region outside the geography proved a bound name")
	}
	if err := present("chat.eu", "eu"); err != nil || len(d.challengeTexts("_acme-challenge.chat.eu")) != 1 {
		t.Fatalf("a region in the geography cannot prove its name: %v", err)
	}
	m.retire(d, us.Identity())
	if got := d.challengeTexts("_acme-challenge.chat.eu"); len(got) > 0 {
		t.Errorf("after the revocation, the director serves %v", got)
	}
}
