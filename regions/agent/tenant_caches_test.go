package agent

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/engines/provider"
)

// twoTenants has the team red with two keys, and the key "red" without a team.
func twoTenants(t *testing.T) *keyring.Ring {
	return ringWith(t, keyring.Key{ID: "red1", Team: "red"}, keyring.Key{ID: "red2", Team: "red"}, keyring.Key{ID: "red"})
}

var redTeam = budget.Book{Teams: map[string]budget.Team{"red": {}}}

func (m *members) startOnCache(e *saltingEngine, change func(*Options)) *site {
	o := standaloneOptions()
	o.Keys, o.Book = twoTenants(m.t), redTeam
	o.Logger = diagnostics.Attach(o.Logger, "")
	if change != nil {
		change(&o)
	}
	s := m.startOn(o, e)
	<-time.After(5 * time.Second)
	return s
}

// spillingTo starts a region with the engine, and returns another that has no pod for its model.
func (m *members) spillingTo(e *saltingEngine, keys *keyring.Ring) *site {
	m.count = 1
	o, pods := m.options("us-east", "llama")
	o.Keys = keys
	us := m.start(o, pods)
	m.count = 0
	o, _ = m.options("eu-west", "m")
	o.Models, o.Keys = nil, ringOf(m.t, "red1", "red")
	eu := m.startOn(o, e)
	row := spillRowFrom("us-east", "m", eu.target(8))
	row.Table = 1
	<-time.After(5 * time.Second)
	m.sends(us, row)
	return us
}

// cacheCall is a request whose prompt may be cached.
type cacheCall struct {
	key, path, text string
	members         string // further ones, each with a comma
}

const chatPath, streamsWithUsage = "/v1/chat/completions", `"stream":true,"stream_options":{"include_usage":true},`

var (
	generatingPaths = []string{chatPath, "/v1/completions", "/v1/messages", "/v1/responses"}
	cachedCount     = regexp.MustCompile(`"(?:cached_tokens|cache_read_input_tokens)":(\d+)`)
	secretText      = strings.Repeat("secret ", 800)
)

// call returns the body of the response, and the cached tokens that it shows and that are billed.
func (s *site) call(c cacheCall, headers ...string) (body string, shown, billed int64) {
	s.t.Helper()
	prompt := map[string]string{"/v1/completions": `"prompt":%q`, "/v1/responses": `"input":%q`}[c.path]
	if prompt == "" {
		prompt = `"messages":[{"role":"user","content":%q}]`
	}
	before := s.cachedTotal()
	res, body, err := s.do(http.MethodPost, s.url(c.path), ` {"model":"m",`+c.members+fmt.Sprintf(prompt, c.text)+`}`,
		append(headers, "Authorization", "Bearer "+tokenOf(c.key))...)
	if err != nil || res.StatusCode != http.StatusOK || !strings.Contains(body, `"usage"`) || res.Header.Get("Rhumb-Own-Cache") != "" {
		s.t.Fatalf("%s on %s got %v, %q, %v", c.key, c.path, res, body, err)
	}
	if count := cachedCount.FindStringSubmatch(body); count != nil {
		shown, _ = strconv.ParseInt(count[1], 10, 64)
	}
	synctest.Wait()
	return body, shown, s.cachedTotal() - before
}

func (s *site) cachedTotal() (cached int64) {
	for _, row := range s.usageRows() {
		cached += row.Cached
	}
	return cached
}

// areHits sends one chat with each key, and lists whether the response shows cached tokens.
func (s *site) areHits(members string, keys ...string) string {
	s.t.Helper()
	var hits []bool
	for _, key := range keys {
		_, shown, _ := s.call(cacheCall{key, chatPath, secretText, members})
		hits = append(hits, shown > 0)
	}
	return strings.Trim(fmt.Sprint(hits), "[]")
}

// generateCalls returns requests of two tenants, whose prompts often begin alike. The key red guesses what red1 has sent.
func generateCalls(seed uint64) (calls []cacheCall) {
	random := rand.New(rand.NewPCG(seed, 134))
	words := func(n int) (text string) {
		for range n {
			text += fmt.Sprintf("w%04d ", random.IntN(10_000))
		}
		return text
	}
	texts := map[string][]string{}
	for range 8 {
		path := generatingPaths[random.IntN(len(generatingPaths))]
		text := "for" + path + " "
		if earlier := texts[path]; len(earlier) > 0 && random.IntN(3) > 0 {
			text = earlier[random.IntN(len(earlier))]
		}
		text += words(20 << random.IntN(6))
		texts[path] = append(texts[path], text)
		for _, key := range []string{"red1", "red", "red"}[:2+random.IntN(2)] {
			calls = append(calls, cacheCall{key, path, text, []string{"", streamsWithUsage}[random.IntN(2)]})
		}
	}
	return calls
}

// Responses must be the same with and without the other tenant, and the bill must have only hits on the tenant's own text.
func TestNoResponseOrBillTellsOfAnotherTenantsText(t *testing.T) {
	t.Parallel()
	for name, traits := range map[string]cacheTraits{
		"LMCache":             {owner: "vllm", ignoresOn: "/"},
		"Messages of vLLM":    {owner: "vllm", ignoresOn: "/v1/messages"},
		"a slow pod":          {owner: "sglang", ignoresOn: "/", checkTime: 10 * time.Second},
		"Dynamo":              {owner: "nvidia", ignoresOn: "/"},
		"an engine's refusal": {owner: "tensorrt_llm", refuses: true},
		"no salts":            {owner: "llamacpp"},
	} {
		for seed, spills := range []bool{false, false, true} {
			t.Run(fmt.Sprint(name, seed), func(t *testing.T) {
				var bodies [2][]string
				for run := range bodies {
					inVirtualTime(t, func(m *members) {
						var s *site
						if spills {
							s = m.spillingTo(newSaltingEngine(traits), ringOf(t, "red1", "red"))
						} else {
							s = m.startOnCache(newSaltingEngine(traits), nil)
						}
						own := newSaltingEngine(cacheTraits{})
						for _, c := range generateCalls(uint64(seed)) {
							if c.key != "red" && run == 0 {
								s.call(c)
							} else if c.key == "red" {
								body, _, billed := s.call(c)
								bodies[run] = append(bodies[run], body)
								// An estimate knows neither the engine's blocks, nor where in a hashed block a match ends.
								if input, most := own.read("", c.text); billed > most+16+input/16 || most == 0 && billed > 0 {
									t.Errorf("%d of %d tokens on %s were billed as cached, but its own hits are %d", billed, input, c.path, most)
								}
							}
						}
					})
				}
				for i := range bodies[0] {
					// A pod that obeys on this route is measured when it first has a hit, and the responses before that have added zeros.
					if with, without := withoutZeros(bodies[0][i]), withoutZeros(bodies[1][i]); with != without ||
						traits.ignoresOn != "/v1/messages" && bodies[0][i] != bodies[1][i] {
						t.Errorf("response %d is\n%s\nand without the other tenant\n%s", i, bodies[0][i], bodies[1][i])
					}
				}
			})
		}
	}
}

func withoutZeros(body string) string {
	return strings.ReplaceAll(body, `,"prompt_tokens_details":{"cached_tokens":0}`, "")
}

// The second gateway stands for one that has restarted, or that shares nothing with the first.
func TestCountsOfAnEngineThatObeysAreExactAtEveryGateway(t *testing.T) {
	t.Parallel()
	for seed, owner := range []string{"vllm", "sglang", "nvidia"} {
		inVirtualTime(t, func(m *members) {
			e := newSaltingEngine(cacheTraits{owner: owner, checkTime: 100 * time.Millisecond})
			keys := ringOf(t, "red1", "red")
			withKeys := func(o *Options) { o.Keys = keys }
			sites := []*site{m.startOnCache(e, withKeys), m.startOnCache(e, withKeys), m.spillingTo(e, keys)}
			var sum int64
			for i, c := range generateCalls(uint64(seed)) {
				_, shown, billed := sites[i%len(sites)].call(c)
				if hits := e.snapshot().hits; shown != hits || billed != hits {
					t.Errorf("%s on %s, at gateway %d: %d tokens were cached, %d shown and %d billed", owner, c.path, i%len(sites), hits, shown, billed)
				}
				sum += shown
			}
			if problems := diagnostics.Of(sites[0].log).Problems; sum == 0 || len(problems) > 0 {
				t.Errorf("%s: %d hits, and the problems %v", owner, sum, problems)
			}
		})
	}
}

func TestTenantsGetOnlyTheirOwnCacheHits(t *testing.T) {
	t.Parallel()
	for _, owner := range []string{"vllm", "sglang", "tensorrt_llm", "nvidia"} {
		for _, more := range []string{"", streamsWithUsage, `"cache_salt":"same",`, `"cache_salt":null,`} {
			inVirtualTime(t, func(m *members) {
				s := m.startOnCache(newSaltingEngine(cacheTraits{owner: owner}), nil)
				if got, want := s.areHits(more, "red1", "red", "red2", "red"), "false false true true"; got != want {
					t.Errorf("%s with %q: the hits are %s, want %s", owner, more, got, want)
				}
				if s.areHits(`"cache_salt":"other",`, "red1") != "false" {
					t.Errorf("%s with %q: a client's salt does not divide its tenant's cache", owner, more)
				}
			})
		}
	}
}

func TestBackgroundResponseHasOnlyItsTenantsHits(t *testing.T) {
	t.Parallel()
	for _, ignoresOn := range []string{"", "/"} {
		inVirtualTime(t, func(m *members) {
			s := m.startOnCache(newSaltingEngine(cacheTraits{owner: "vllm", ignoresOn: ignoresOn}), nil)
			for i, key := range []string{"red1", "red", "red"} {
				body, _, _ := s.call(cacheCall{key, "/v1/responses", secretText, `"background":true,`})
				<-time.After(5 * time.Second)
				id := strings.Split(body, `"`)[3]
				_, stored, _ := s.do(http.MethodGet, s.url("/v1/responses/"+id), "", "Authorization", "Bearer "+tokenOf(key))
				isHidden, isOwn := strings.Contains(stored, `"cached_tokens":0`), i == 2
				if billed := s.cachedTotal(); (billed > 0) != isOwn || isHidden == (isOwn && ignoresOn == "") {
					t.Errorf("ignoring the salt on %q, request %d: %d cached tokens are billed, and the response is %s", ignoresOn, i, billed, stored)
				}
			}
		})
	}
}

func TestStatusNamesAPodThatIgnoresTheSalt(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(m *members) {
		e := newSaltingEngine(cacheTraits{owner: "vllm", ignoresOn: "/v1/messages"})
		s := m.startOnCache(e, nil)
		for range 5 {
			for _, path := range generatingPaths {
				s.call(cacheCall{"red", path, path + " " + secretText, ""})
			}
		}
		<-time.After(30 * time.Second)
		problems := diagnostics.Of(s.log).Problems
		if len(problems) != 1 || !strings.HasSuffix(problems[0].Cause, "for m on /v1/messages") {
			t.Errorf("the problems are %v", problems)
		}
		if got, want := e.snapshot().checks, 3*len(generatingPaths); got != want {
			t.Errorf("the gateway sent %d requests of its own, want %d", got, want)
		}
	})
}

func TestSlowMeasurementDelaysOneResponseBriefly(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(m *members) {
		s := m.startOnCache(newSaltingEngine(cacheTraits{owner: "vllm", checkTime: 10 * time.Second}), nil)
		began := time.Now()
		if got := s.areHits("", "red", "red", "red"); got != "false false false" || time.Since(began) > 2100*time.Millisecond {
			t.Errorf("the hits are %s after %v", got, time.Since(began))
		}
		<-time.After(30 * time.Second)
		if s.areHits("", "red") != "true" {
			t.Error("the hit is hidden after the measurement")
		}
	})
}

func TestSharedCacheIsHiddenOnlyFromSeveralTenants(t *testing.T) {
	t.Parallel()
	oneTenant := func(o *Options) {
		o.Keys = ringWith(t, keyring.Key{ID: "red1", Team: "red"}, keyring.Key{ID: "red", Team: "red"})
	}
	for name, tt := range map[string]struct {
		owner  string
		change func(*Options)
		want   string
	}{
		"an engine without salts": {"llamacpp", nil, "false false false"},
		"one tenant":              {"vllm", oneTenant, "false true true"},
		"share_caches":            {"vllm", func(o *Options) { o.ShareCaches = true }, "false true true"},
	} {
		inVirtualTime(t, func(m *members) {
			e := newSaltingEngine(cacheTraits{owner: tt.owner})
			s := m.startOnCache(e, tt.change)
			if got := s.areHits(streamsWithUsage, "red1", "red", "red"); got != tt.want {
				t.Errorf("%s: the hits are %s, want %s", name, got, tt.want)
			}
			if seen := e.snapshot(); strings.Join(seen.salts, "") != "" || seen.checks > 0 {
				t.Errorf("%s: the engine got the salts %q, and %d checks", name, seen.salts, seen.checks)
			}
			if billed := s.cachedTotal(); billed < 750 {
				t.Errorf("%s: the bill has %d cached tokens, although a key has repeated 800", name, billed)
			}
		})
	}
}

func TestRegionProtectsItsTenantsFromOneThatKnowsNoOthers(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(m *members) {
		e := newSaltingEngine(cacheTraits{owner: "llamacpp"})
		e.read("", secretText)
		if m.spillingTo(e, ringOf(t, "red")).areHits("", "red") != "false" {
			t.Error("the response shows the hit")
		}
	})
}

func TestProvidersCacheShowsInNoOtherTenantsBill(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(m *members) {
		url := "http://" + m.serve(newSaltingEngine(cacheTraits{})).String() + "/v1"
		m.count = 1
		o, pods := m.options("eu-west", "llama")
		o.Standalone = true
		o.Providers = []provider.Config{{Name: "acme", URL: url, Credential: "operator", Models: map[core.ModelName]string{"m": "m"}}}
		o.Keys = ringWith(t, keyring.Key{ID: "a", Providers: []string{"acme"}}, keyring.Key{ID: "b", Providers: []string{"acme"}})
		s := m.start(o, pods)
		for i, key := range []string{"a", "b", "b"} {
			if _, shown, billed := s.call(cacheCall{key, chatPath, secretText, ""}); shown > 0 || (billed > 750) != (i == 2) || i < 2 && billed > 0 {
				t.Errorf("request %d: %d cached tokens were shown, and %d billed", i, shown, billed)
			}
		}
	})
}

func TestPodThatRefusesSaltsIsAskedOnceForEachTenant(t *testing.T) {
	t.Parallel()
	for _, owner := range []string{"tensorrt_llm", "nvidia"} {
		inVirtualTime(t, func(m *members) {
			e := newSaltingEngine(cacheTraits{owner: owner, refuses: true})
			m.startOnCache(e, nil).areHits(streamsWithUsage, "red1", "red2", "red", "red")
			var salted []bool
			for _, salt := range e.snapshot().salts {
				salted = append(salted, salt != "")
			}
			if got, want := fmt.Sprint(salted), "[true false false true false false]"; got != want {
				t.Errorf("%s: the requests were salted as %s, want %s", owner, got, want)
			}
		})
	}
}

func TestHeadersNameOnlyTheTenantsOwnState(t *testing.T) {
	t.Parallel()
	for _, owner := range []string{"vllm", "nvidia"} {
		inVirtualTime(t, func(m *members) {
			e := newSaltingEngine(cacheTraits{owner: owner})
			s := m.startOnCache(e, nil)
			for _, key := range []string{"red1", "red2", "red"} {
				s.call(cacheCall{key, chatPath, "hi", ""}, "X-Tenant-Id", "victim", "X-Dynamo-Session-Id", "1")
			}
			s.call(cacheCall{"red", chatPath, "hi", `"nvext":{"cache_salt":"own"},`})
			seen := e.snapshot()
			var sessions []string
			for _, h := range seen.headers[:3] {
				sessions = append(sessions, h.Get("X-Dynamo-Session-Id"))
			}
			for _, got := range [][]string{sessions, seen.salts} {
				if got[0] != got[1] || len(slices.Compact(slices.Clone(got))) != len(got)-1 || seen.headers[0].Get("X-Tenant-Id") == "victim" {
					t.Errorf("%s got %q from two keys of one team, and then from others", owner, got)
				}
			}
		})
	}
}

func TestBillOfAnEngineWithoutCountsOrCounters(t *testing.T) {
	t.Parallel()
	for _, traits := range []cacheTraits{{owner: "sglang", isSilent: true}, {owner: "unknown", isSilent: true}, {owner: "sglang", isOff: true}} {
		for _, more := range []string{"", streamsWithUsage} {
			inVirtualTime(t, func(m *members) {
				s := m.startOnCache(newSaltingEngine(traits), func(o *Options) { o.Keys = ringOf(t, "red") })
				if hits := s.areHits(more, "red", "red", "red"); hits != "false false false" {
					t.Errorf("%+v: the responses show the hits %s", traits, hits)
				}
				s.call(cacheCall{"red", "/v1/embeddings", secretText, `"input":"` + secretText + `",`})
				row := s.usageRows()[0]
				if isRight := traits.isOff && row.Cached == 0 || !traits.isOff && row.Cached > 1500 && row.Cached < 1600; !isRight || row.EstimatedCached != row.Cached {
					t.Errorf("%+v with %q: the bill is %+v", traits, more, row)
				}
			})
		}
	}
}
