package main

import (
	"fmt"
	"slices"
	"strings"
)

// This file generates the pods, settings and operations of TestFleetEqualsOneServer.

// generatePods gives each region one or two pods. Some of their names collide on purpose.
func (c *comparison) generatePods() {
	for region := range c.machines {
		for range 1 + c.random.IntN(2) {
			p := &unlikePod{region: region, port: uint16(9000 + len(c.pods)), version: c.pick("1", "2")}
			switch p.engine = c.pick("vllm", "vllm", "sglang", "library", "triton"); p.engine {
			case "library":
				p.model = c.pick("smol:latest", "coder:latest", "coder:3b")
			case "triton":
				p.model = c.pick("rank", "rank", "rank", "llama")
			default:
				p.model = c.pick("llama", "llama", "llama", "big", "smol")
				p.adapter = c.pick("", "tuned-"+p.model)
				p.context = pickOne(c.lifecycle, []int{100, 1000})
			}
			if p.engine == "sglang" {
				p.adapter = c.pick(p.adapter, "sql")
			}
			c.pods = append(c.pods, p)
			c.models = append(c.models, p.names()...)
			c.note("pod of %v", p)
		}
	}
	c.victim = pickOne(c.lifecycle, c.pods)
	c.note("%s: %v", c.state, c.victim)
}

func (c *comparison) pick(among ...string) string { return pickOne(c.lifecycle, among) }

// shortName returns the name that clients of a model's engine may use for it.
func shortName(model string) string {
	switch base, suffix, _ := strings.Cut(model, ":"); suffix {
	case "", "3b":
		return model
	case "latest":
		return base
	default:
		return suffix
	}
}

// respell replaces each model in a text by any name that means the same. Models are written as <NAME>.
func (c *comparison) respell(text string) string {
	for _, model := range c.models {
		isContested := slices.ContainsFunc(c.models, func(other string) bool { return other != model && shortName(other) == shortName(model) })
		isRemoved := c.state == podsRemoved && slices.Contains(c.victim.names(), model)
		if !isContested && !isRemoved {
			text = strings.ReplaceAll(text, "<"+model+">", c.pick(model, shortName(model)))
		}
	}
	return unmarkModels.Replace(text)
}

var unmarkModels = strings.NewReplacer("<", "", ">", "")

// generateSettings returns the commands that set routes, prices and keys.
func (c *comparison) generateSettings() []string {
	model := func() string { return "<" + c.pick(c.models...) + ">" }
	lines := []string{"routes set chat " + model()}
	if first, second := model(), model(); first != second {
		lines = append(lines, fmt.Sprintf("routes set split %s=50 %s=50 --split-by key", first, second))
	}
	if preferred, fallback := "<"+c.victim.model+">", model(); preferred != fallback {
		lines = append(lines, fmt.Sprintf("routes set %s %s --fallback %s", c.pick("safe", preferred), preferred, fallback))
	}
	for i, name := range slices.Compact(slices.Sorted(slices.Values([]string{model(), model(), "chat"}))) {
		lines = append(lines, fmt.Sprintf("prices set %s --input %d000 --output 5000", name, 1+i))
	}
	return append(lines,
		"keys create all",
		"keys create capped --budget 100000",
		"keys create few --model "+model()+" --model "+c.pick("chat", "split", "safe", model()),
	)
}

// clientCall is one operation of a client. It is a GET request unless it has a body.
type clientCall struct{ key, path, body string }

func (o clientCall) String() string { return fmt.Sprintf("key %s: %s %.60s", o.key, o.path, o.body) }

// The operations on a model, in which MODEL stands for its name.
var (
	tritonCalls = []clientCall{
		{path: "/v2/models/MODEL/infer", body: `{"inputs":[]}`},
		{path: "/v2/models/MODEL/versions/1/infer", body: `{"inputs":[]}`},
		{path: "/v2/models/MODEL/versions/2/infer", body: `{"inputs":[]}`},
		{path: "/v2/models/MODEL/versions/2/ready"},
		{path: "/v2/models/MODEL/config"},
		{path: "/v2/models/MODEL"},
	}
	openAICalls = []clientCall{
		{path: "/v1/chat/completions", body: `{"model":"MODEL","messages":[]}`},
		{path: "/v1/completions", body: `{"model":"MODEL","prompt":"Hello","stream":true}`},
		{path: "/v1/completions", body: `{"model":"MODEL","prompt":"` + strings.Repeat("word", 500) + `"}`},
		{path: "/v1/completions", body: `{"model":"MODEL","stream":true,"prompt":"` + strings.Repeat("word", 500) + `"}`},
		{path: "/v1/completions", body: `{"model":"MODEL","prompt":"` + strings.Repeat("long", 1100) + `"}`},
		{path: "/v1/embeddings", body: `{"model":"MODEL","input":"Hello"}`},
		{path: "/v1/responses", body: `{"model":"MODEL","input":"Hello"}`},
		{path: "/tokenize", body: `{"model":"MODEL","prompt":"Hello"}`},
		{path: "/api/chat", body: `{"model":"MODEL","messages":[],"stream":false}`},
		{path: "/api/show", body: `{"model":"MODEL"}`},
		{path: "/v1/models/MODEL"},
	}
	listCalls = []clientCall{
		{path: "/v1/models"}, {path: "/v2/repository/index", body: "{}"}, {path: "/api/tags"}, {path: "/api/ps"}, {path: "/api/version"},
	}
)

// calls returns the operations of the pod's API. The first always takes a slot, and succeeds.
func (p *unlikePod) calls() []clientCall {
	if p.engine == "triton" {
		return tritonCalls
	}
	return openAICalls
}

func (o clientCall) on(name, key string) clientCall {
	return clientCall{key, strings.Replace(o.path, "MODEL", name, 1), strings.Replace(o.body, "MODEL", name, 1)}
}

// generateCalls returns the lists, operations that suit each pod, and arbitrary ones.
func (c *comparison) generateCalls() (calls []clientCall) {
	key := func() string { return c.pick("all", "all", "capped", "few") }
	for _, call := range listCalls {
		calls = append(calls, call.on("", key()))
	}
	for _, p := range slices.Concat(c.pods, c.pods, unlikePods{c.victim, c.victim}) {
		calls = append(calls, pickOne(c.lifecycle, p.calls()).on("<"+c.pick(p.names()...)+">", key()))
	}
	for _, name := range []string{"chat", "chat", "split", "safe", "unknown", c.pick(c.models...), shortName(c.pick(c.models...))} {
		calls = append(calls, pickOne(c.lifecycle, pickOne(c.lifecycle, c.pods).calls()).on(name, key()))
	}
	return calls
}
