package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway"
)

var agentRules = strings.Repeat(`Follow the \"rules\". `, 2000)

func message(role, text string) string { return `{"role":"` + role + `","content":"` + text + `"}` }

// marked is a message with the marker that clients put on the newest one.
func marked(text string) string {
	return `{"role":"user","content":[{"type":"text","text":"` + text + `","cache_control":{"type":"ephemeral","ttl":"1h"}}]}`
}

func chatOf(messages ...string) string { return `"messages":[` + strings.Join(messages, ",") + `]` }

// history returns n messages after an opening question.
func history(question string, n int) []string {
	messages := []string{message("system", agentRules), message("user", question)}
	for i := range n {
		messages = append(messages, message("tool", fmt.Sprint("result ", i)))
	}
	return messages
}

func TestTurnsIdentifyConversations(t *testing.T) {
	system, reply, goOn := message("system", agentRules), message("assistant", "ok"), message("user", "go on")
	billed := func(id string) string {
		return `"system":[{"type":"text","text":"x-anthropic-billing-header: cch=` + id + `;"},{"type":"text","text":"` + agentRules + `"}],`
	}
	template := func(middle string) string { return message("user", agentRules+middle+agentRules) }
	type pair struct {
		earlier, later string
		continues      bool
	}
	cases := map[string]pair{
		"a short turn":          {chatOf(system, message("user", "a")), chatOf(system, message("user", "a"), reply, goOn), true},
		"another question":      {chatOf(system, message("user", "a")), chatOf(system, message("user", "b"), reply, goOn), false},
		"the same request":      {chatOf(history("a", 0)...), chatOf(history("a", 0)...), false},
		"shared examples":       {chatOf(append(history("a", 30), goOn)...), chatOf(append(history("a", 30), marked("b"), reply)...), false},
		"many tool results":     {chatOf(history("a", 100)...), chatOf(history("a", 114)...), true},
		"another opening":       {chatOf(history("a", 100)...), chatOf(history("b", 102)...), false},
		"a filled template":     {chatOf(template("a")), chatOf(template("bc"), reply, goOn), false},
		"a new billing header":  {billed("1") + chatOf(goOn), billed("2") + chatOf(goOn, reply, goOn), true},
		"another system prompt": {billed("1") + chatOf(goOn), `"system":"a` + agentRules + `",` + chatOf(goOn, reply, goOn), false},
		"a plain prompt":        {`"prompt":"` + agentRules + `"`, `"prompt":"` + agentRules + agentRules[:6600] + `"`, true},
		"another plain prompt":  {`"prompt":"a` + agentRules + `"`, `"prompt":"b` + agentRules + agentRules[:6600] + `"`, false},
	}
	for i := range 140 {
		for _, question := range []string{strings.Repeat("a", 1+2*i), strings.Repeat(`say \"a\"`, 1+i)} {
			cases["a moved marker after "+question] = pair{
				chatOf(message("system", agentRules[:220]), marked(question)),
				chatOf(message("system", agentRules[:220]), message("user", question), reply, marked("go on")), true,
			}
		}
	}
	e := newEngines(t, gateway.Policy{})
	e.gateway = gateway.New(gateway.Options{Forward: e, HashTurns: true})
	turnsOf := func(fields string) []regions.Turn {
		if got := e.served("", "POST /v1/chat/completions", `{"model":"v1",`+fields+`}`); got != "v1" {
			t.Fatalf("%.100s: got %s", fields, got)
		}
		return e.reqs[len(e.reqs)-1].Turns
	}
	for name, c := range cases {
		earlier, later := turnsOf(c.earlier), turnsOf(c.later)
		end := earlier[len(earlier)-1]
		i := slices.IndexFunc(later[:len(later)-1], func(turn regions.Turn) bool { return turn.Hash == end.Hash })
		if i >= 0 != c.continues {
			t.Errorf("%s: continues is %v", name, i >= 0)
		} else if c.continues && max(later[i].Bytes-end.Bytes, end.Bytes-later[i].Bytes) > 100 {
			t.Errorf("%s: a turn of %d bytes is later said to have %d", name, end.Bytes, later[i].Bytes)
		}
	}
	if got := turnsOf(chatOf(history("a", 10_000)...)); len(got) > 20 {
		t.Errorf("a long conversation has %d hashes", len(got))
	}
	if got := turnsOf(`"prompt":["a","` + agentRules + `"]`); got != nil {
		t.Errorf("a batch has turns: %v", got)
	}
}

// FuzzTurns checks that the turns of any body are in order, and within its prompt.
func FuzzTurns(f *testing.F) {
	f.Add(chatOf(marked(agentRules[:880]), "{}", "[{}]", "1", message("user", "go on")))
	f.Add(`"prompt":"` + agentRules[:880] + `","input":[{}],"extra_body":{"messages":[{}]}`)
	f.Add(`"extra_body":{"prompt":"a"},` + chatOf(message("user", agentRules[:880])))
	f.Fuzz(func(t *testing.T, fields string) {
		e := newEngines(t, gateway.Policy{})
		e.gateway = gateway.New(gateway.Options{Forward: e, HashTurns: true})
		e.send("", "POST /v1/chat/completions", `{"model":"v1",`+fields+`}`)
		for _, req := range e.reqs {
			last := 0
			for _, turn := range req.Turns {
				if turn.Bytes < last || turn.Bytes > req.PromptBytes {
					t.Fatalf("a prompt of %d bytes has the turns %v", req.PromptBytes, req.Turns)
				}
				last = turn.Bytes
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
		for _, o.HashTurns = range []bool{false, true} {
			g := gateway.New(o)
			b.Run(fmt.Sprintf("messages=%d/turns=%v", count, o.HashTurns), func(b *testing.B) {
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
