package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

var agentRules = strings.Repeat(`Follow the \"rules\". `, 2000)

func message(role, text string) string { return `{"role":"` + role + `","content":"` + text + `"}` }

// marked is a message with the marker that clients put on the newest one.
func marked(text string) string {
	return `{"role":"user","content":[{"type":"text","text":"` + text + `","cache_control":{"type":"ephemeral","ttl":"1h"}}]}`
}

func chatOf(messages ...string) string { return `"messages":[` + strings.Join(messages, ",") + `]` }

// hashing returns a function that sends a body with the given fields, and returns the request for the pool.
func hashing(t *testing.T) func(route, fields string) core.Query {
	e := newEngines(t, gateway.Policy{})
	e.gateway = gateway.New(gateway.Options{Forward: e, CacheAware: func(core.ModelName) bool { return true }})
	return func(route, fields string) core.Query {
		if got := e.served("", "POST /v1/"+route, `{"model":"v1",`+fields+`}`); got != "v1" {
			t.Fatalf("%.100s: got %s", fields, got)
		}
		return e.reqs[len(e.reqs)-1]
	}
}

func TestHashesMatchWhatAnEngineCanReuse(t *testing.T) {
	document, reply, goOn := message("user", agentRules), message("assistant", "ok"), message("user", "go on")
	first, next := chatOf(document), chatOf(document, reply, goOn)
	billed := func(id string) string {
		return `"system":[{"type":"text","text":"x-anthropic-billing-header: cch=` + id + `;"},{"type":"text","text":"Be brief."}],`
	}
	send := hashing(t)
	for name, c := range map[string]struct {
		earlier, later string
		reuses         bool // all blocks of the earlier prompt, or else none
	}{
		"a next turn":           {first, next, true},
		"a moved marker":        {chatOf(marked(agentRules)), chatOf(document, reply, marked("go on")), true},
		"other white space":     {first, strings.ReplaceAll(next, `":`, `" : `), true},
		"a new billing header":  {billed("1") + first, billed("2") + next, true},
		"another system prompt": {billed("1") + first, `"system":"Be long.",` + next, false},
		"another role":          {first, chatOf(message("system", agentRules)), false},
		"a plain prompt":        {`"prompt":"` + agentRules + `"`, `"prompt":"` + agentRules + `more"`, true},
		"another plain prompt":  {`"prompt":"a` + agentRules + `"`, `"prompt":"b` + agentRules + `"`, false},
		"other token IDs":       {`"prompt":[` + strings.Repeat("1,23,", 99) + `4]`, `"prompt":[` + strings.Repeat("12,3,", 99) + `4]`, false},
		"the same salt":         {`"cache_salt":"a",` + first, next + `,"cache_salt": "a"`, true},
		"another salt":          {`"cache_salt":"a",` + first, `"cache_salt":"b",` + next, false},
		"a new salt":            {first, `"cache_salt":"a",` + next, false},
		"a null salt":           {first, `"cache_salt":null,` + next, true},
		"a nested salt":         {first, `"nvext":{"cache_salt":"a"},` + next, false},
		"SGLang's extra key":    {first, `"extra_key":"a",` + next, false},
		"the same adapter":      {`"lora_path":"a",` + first, `"lora_path":"a",` + next, true},
		"another adapter":       {`"lora_path":"a",` + first, `"lora_path":"b",` + next, false},
		"the cache turned on":   {first, `"cache_prompt":true,` + next, true},
		"the cache turned off":  {first, `"cache_prompt":false,` + next, false},
	} {
		earlier, later := send("chat/completions", c.earlier).Prefix, send("chat/completions", c.later).Prefix
		if len(earlier) == 0 {
			t.Errorf("%s: no hashes", name)
		}
		if slices.ContainsFunc(earlier, func(hash uint64) bool { return slices.Contains(later, hash) != c.reuses }) {
			t.Errorf("%s: reuse is not %t", name, c.reuses)
		}
	}
	for route, fields := range map[string]string{"completions": `"prompt":["` + agentRules + `","a"]`, "embeddings": `"input":"` + agentRules + `"`} {
		if req := send(route, fields); req.Prefix != nil || req.Blocks != nil {
			t.Errorf("%.30s has hashes", fields)
		}
	}
}

func TestTokenIDsAreHashed(t *testing.T) {
	const path = "/inference/v1/generate"
	e := newEngines(t, gateway.Policy{})
	e.gateway = gateway.New(gateway.Options{Forward: e, HashPrompts: true, Policy: gateway.Policy{ExtraPaths: []string{path}}})
	hashesOf := func(token string, count int) []uint64 {
		e.send("", "POST "+path, `{"model":"v1","token_ids":[`+strings.Repeat(token+",", count)+`2],"sampling_params":{}}`)
		return e.reqs[len(e.reqs)-1].Blocks
	}
	first := hashesOf("1234", 100)
	next := hashesOf("1234", 200)
	other := hashesOf("4321", 100)
	if len(first) == 0 || !slices.Equal(first, next[:len(first)]) || first[0] == other[0] {
		t.Errorf("got %x, then %x, and %x for other tokens", first, next, other)
	}
}

// FuzzPrompt checks that any body can be hashed, and that a prompt with blocks has a size.
func FuzzPrompt(f *testing.F) {
	f.Add(chatOf(marked(agentRules[:880]), "{}", "[{}]", "1", message("user", "go on")))
	f.Add(`"prompt":"` + agentRules[:880] + `","input":[{}],"extra_body":{"messages":[{}]}`)
	f.Add(`"extra_body":{"prompt":"a"},` + chatOf(message("user", agentRules[:880])))
	f.Fuzz(func(t *testing.T, fields string) {
		e := newEngines(t, gateway.Policy{})
		e.gateway = gateway.New(gateway.Options{Forward: e, HashPrompts: true})
		e.send("", "POST /v1/chat/completions", `{"model":"v1",`+fields+`}`)
		for _, req := range e.reqs {
			if len(req.Blocks) > 0 && req.PromptBytes <= 0 {
				t.Fatalf("a prompt of %d bytes has %d blocks", req.PromptBytes, len(req.Blocks))
			}
		}
	})
}

// BenchmarkAgentPrompt passes 400 kB prompts through a gateway. No pod or network is involved.
func BenchmarkAgentPrompt(b *testing.B) {
	const code = `if err := f(\"a name\"); err != nil {\n\treturn fmt.Errorf(\"failed to open the file: %w\", err)\n}\n`
	for _, count := range []int{1, 200} {
		messages := slices.Repeat([]string{message("user", strings.Repeat(code, 360_000/count/len(code)))}, count)
		body := `{"model":"llama","system":"` + agentRules + `",` + chatOf(messages...) + `}`
		o := gateway.DefaultOptions(limitedPod(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusOK) }))
		for _, o.HashPrompts = range []bool{false, true} {
			g := gateway.New(o)
			b.Run(fmt.Sprintf("messages=%d/hashes=%v", count, o.HashPrompts), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					w := httptest.NewRecorder()
					if g.ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/v1/messages", strings.NewReader(body))); w.Code != http.StatusOK {
						b.Fatal(w.Body)
					}
				}
			})
		}
	}
}
