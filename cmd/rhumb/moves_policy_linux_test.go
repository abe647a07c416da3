package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
)

// This file has the policy of [TestMovesLoseNothing], and the requests and queries that show its effect.

// generatedPolicy is a file for rhumb apply, with what clients need to try it.
type generatedPolicy struct {
	text    string
	secrets map[string]string // of the keys that the file gives a hash, by ID
}

// The names that clients ask for, whether or not a policy has them.
var (
	askedModels = []string{"llama", "coder", "alias-0", "alias-1", "alias-2"}
	askedLabels = []string{"", "llama.", "coder.", "private.", "alias-0.", "us.region.", "unknown.", "bound.", "pinned."}
)

// clientNetworks holds a network that the built-in database places near each region.
var clientNetworks = map[string]string{"us": "18.9.22.0/24", "eu": "81.2.69.0/24"}

// generatePolicy returns a policy. The key k0 may use everything, k1 only llama, and k2 is disabled.
func generatePolicy(random *rand.Rand) generatedPolicy {
	p := generatedPolicy{secrets: map[string]string{}}
	add := func(format string, args ...any) { p.text += fmt.Sprintf(format, args...) + "\n" }
	anyModel := func() string { return offeredModels[random.IntN(len(offeredModels))] }

	add("teams:")
	teams := 1 + random.IntN(3)
	for i := range teams {
		add("  - {name: team-%d, limits: {budget: %d, tokens_per_month: %dM}}", i, 100+random.IntN(900), 100+random.IntN(900))
	}
	add("prices:")
	for _, model := range append([]string{hiddenModel}, offeredModels...) { // a team with a budget needs each price
		add("  - {model: %s, input: 0.%d, cached: 0.0%d, output: %d}", model, 1+random.IntN(9), 1+random.IntN(9), 1+random.IntN(9))
	}
	add("routes:")
	for i := range 1 + random.IntN(3) {
		add("  - {name: alias-%d, model: %s}", i, anyModel())
	}
	add("only_models: [%s]", strings.Join(append([]string{hiddenModel}, offeredModels...), ", "))
	anyRegion := func() string { return []string{"us", "eu"}[random.IntN(2)] }
	add("zone:\n  names:\n    - {name: pinned, policy: first}")
	add("    - {name: bound, only: [us, eu], policy: first}")
	add("  policies: [{name: first, kind: failover, to: [{region: %s}]}]", anyRegion())
	add("  networks: [{cidr: 10.%d.0.0/16, country: DE}]", random.IntN(256))
	add("keys:")
	for i := range 4 + random.IntN(3) {
		id := fmt.Sprint("k", i)
		add("  - id: %s\n    limits: {requests_per_minute: %d}", id, 100_000+random.IntN(100_000))
		if random.IntN(2) == 0 {
			add("    team: team-%d", random.IntN(teams))
		}
		if random.IntN(2) == 0 {
			p.secrets[id] = fmt.Sprintf("sk-%016x", random.Uint64())
			add("    sha256: \"%x\"", sha256.Sum256([]byte(p.secrets[id])))
		}
		switch {
		case i == 1:
			add("    models: [llama]")
		case i == 2:
			add("    disabled: true")
		case i > 2 && random.IntN(2) == 0:
			add("    models: [%s]\n    expires: 2099-01-0%d", anyModel(), 1+random.IntN(9))
		}
	}
	return p
}

// applyPolicy applies a policy, revokes a key, and notes the results that every move must keep.
func (m *mover) applyPolicy(policy generatedPolicy) {
	writeText(m.t, "policy.yaml", policy.text)
	var report struct {
		NewTokens []struct{ ID, Token string } `json:"new_tokens"`
	}
	m.decode(m.mustRun(m.first(), "apply policy.yaml --show-tokens -o json").stdout, &report)
	m.remove("policy.yaml")
	for _, issued := range report.NewTokens {
		m.secrets[issued.ID] = issued.Token
	}
	maps.Copy(m.secrets, policy.secrets)
	m.mustRun(m.first(), "keys revoke k3")
	m.exported = m.mustRun(m.first(), "export").stdout

	m.eventually("the gateway has its models", func() bool {
		m.expected = m.tryRequests()
		return !slices.ContainsFunc(offeredModels, func(model string) bool { return !isServed(m.expected["us k0 "+model]) })
	})
	for request, want := range map[string]string{
		"us k0 alias-0": "200", "us k1 llama": "200 llama", "us k1 coder": "403", "us k2 llama": "40", "us k3 llama": "401",
		"own from-file": "200 coder", "own " + hiddenModel: "404", "own large": "413",
	} {
		if got := m.expected[request]; !strings.HasPrefix(got, want) {
			m.t.Fatalf("before any move, %s gets %s, want %s", request, got, want)
		}
	}
}

func (m *mover) decode(text string, into any) { m.must(json.Unmarshal([]byte(text), into)) }

func isServed(result string) bool { return strings.HasPrefix(result, "200") }

// expectSame waits until all results are as before. A ready gateway must at no time serve what it had refused.
func (m *mover) expectSame() {
	var differences []string
	defer func() {
		if len(differences) > 0 {
			m.t.Error(strings.Join(slices.Sorted(slices.Values(differences)), "\n"))
		}
	}()
	m.eventually("the results are as before", func() bool {
		differences = nil
		results := m.tryRequests()
		if m.isFleet() {
			m.noteFleet()
			maps.Copy(results, m.tryQueries())
		}
		for asked, got := range results {
			if want := m.expected[asked]; got != want {
				differences = append(differences, fmt.Sprintf("%s gets %s, and got %s", asked, got, want))
				if isServed(got) && !isServed(want) {
					m.t.Fatal("a refused request is served")
				}
			}
		}
		return len(differences) == 0
	})
	if got := m.mustRun(m.first(), "export").stdout; got != m.exported {
		m.t.Fatalf("rhumb export prints\n%s\nbut printed\n%s", got, m.exported)
	}
}

// noteFleet adds, once, the results that only a fleet has. Each gateway must respond like the first. The directors' answers count
// once they send the clients beside each region to that region.
func (m *mover) noteFleet() {
	if m.expected["dns us from us "] != "" {
		return
	}
	for request, want := range maps.Clone(m.expected) {
		if rest, isPolicy := strings.CutPrefix(request, "us "); isPolicy {
			for _, machine := range m.members {
				m.expected[machine.region+" "+rest] = want
			}
		}
	}
	var answers map[string]string
	m.eventually("the directors know all regions", func() bool {
		answers = m.tryQueries()
		for query, answer := range answers {
			if strings.HasPrefix(answer, "SERVFAIL") { // the director does not yet know which names exist
				return false
			}
			for _, client := range m.members {
				for _, label := range []string{"", "llama.", "coder."} {
					if strings.HasSuffix(query, " from "+client.region+" "+label) && answer != "NOERROR "+client.addr.String() {
						return false
					}
				}
			}
		}
		return true
	})
	maps.Copy(m.expected, answers)
}

// tryRequests sends each key's requests to each gateway, and those that the first machine's own settings decide to that one.
func (m *mover) tryRequests() map[string]string {
	results := map[string]string{
		"own from-file":      m.complete(m.first(), m.secrets["k0"], "from-file", "Hello"),
		"own " + hiddenModel: m.complete(m.first(), m.secrets["k0"], hiddenModel, "Hello"),
		"own large":          m.complete(m.first(), m.secrets["k0"], "llama", strings.Repeat("a", 3<<10)),
	}
	for _, machine := range m.members {
		for _, id := range slices.Sorted(maps.Keys(m.secrets)) {
			for _, model := range askedModels {
				results[machine.region+" "+id+" "+model] = m.complete(machine, m.secrets[id], model, "Hello")
			}
		}
	}
	return results
}

// complete returns the status of a request and, if it is served, the model that has responded and the key's limit.
func (m *mover) complete(machine *testMachine, secret, model, prompt string) string {
	gateway := "http://" + defaultServeAddr
	if m.isFleet() {
		gateway = "https://127.0.0.1:443"
	}
	res, body := m.send(m.clientOf(machine), http.MethodPost, gateway+"/v1/completions", secret, fmt.Sprintf(`{"model":%q,"prompt":%q}`, model, prompt))
	if res.StatusCode != http.StatusOK {
		return fmt.Sprint(res.StatusCode)
	}
	var completion struct{ Choices []struct{ Text string } }
	m.decode(string(body), &completion)
	return fmt.Sprint("200 ", completion.Choices[0].Text, " ", res.Header.Get("X-Ratelimit-Limit-Requests"))
}

// clientOf returns a client that keeps its connection for as long as the machine's daemon runs.
func (m *mover) clientOf(machine *testMachine) *http.Client {
	if m.clients[machine.daemon] == nil {
		m.clients[machine.daemon] = m.clientOn(machine)
	}
	return m.clients[machine.daemon]
}

// tryQueries asks each director for each name, on behalf of a client beside each region.
func (m *mover) tryQueries() map[string]string {
	results := map[string]string{}
	for _, machine := range m.members {
		if machine.director == "" {
			continue
		}
		for _, client := range m.members {
			for _, label := range askedLabels {
				results["dns "+machine.region+" from "+client.region+" "+label] = m.query(machine, label+movesZone, clientNetworks[client.region])
			}
		}
	}
	return results
}

// query returns the response code and the addresses that a director gives a client's network for a name.
func (m *mover) query(director *testMachine, name, network string) string {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	reply, err := dnstest.Ask(ctx, dnstest.Query{
		Server: netip.AddrPortFrom(director.addr, 53), TCP: true, Dial: m.network.dialerOf(director.addr),
		Name: name, Subnet: netip.MustParsePrefix(network),
	})
	m.must(err)
	slices.SortFunc(reply.Addrs, netip.Addr.Compare)
	return reply.Rcode + " " + strings.Join(mapSlice(reply.Addrs, netip.Addr.String), " ")
}
