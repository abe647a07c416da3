package config

import (
	"strings"
	"testing"
)

func TestAccessSettings(t *testing.T) {
	issuers := func(rest string) string {
		return "auth: {mode: keys, pepper_file: p, issuers: [{name: corp, url: https://login.test, " + rest + "}]}"
	}
	for setting, problem := range map[string]string{
		"routes: [{name: gpt-4o, model: llama, fallback: mistral, fallback_wait: 1s}]":             "",
		"routes: [{name: llama, split: [{model: llama, weight: 0}, {model: mistral, weight: 1}]}]": "",
		"routes: [{name: llama, fallback: mistral}]":                                               "",
		"routes: [{name: llama}]":                                                            "agent.routes[0]: has no effect",
		"routes: [{name: llama, fallback: llama}]":                                           "only target",
		"routes: [{name: Llama, model: llama}]":                                              `label "llama" is already used`,
		"routes: [{name: route, model: llama}]":                                              "reserved",
		"routes: [{name: a, model: b}, {name: b, model: llama}]":                             "cannot lead to another route",
		"routes: [{name: a, model: llama}, {name: a, model: mistral}]":                       "already the name",
		"routes: [{name: a, model: llama, split: [{model: mistral, weight: 1}]}]":            "conflicts with split",
		"routes: [{name: a, split: [{model: llama, weight: 1}, {model: mistral}]}]":          "split[1]: has no weight",
		"routes: [{name: a, split: [{model: llama, weight: 0}]}]":                            "no target has a weight",
		"routes: [{name: a, split: [{model: llama, weight: 1}, {model: llama, weight: 1}]}]": "listed twice",
		"routes: [{name: a, model: llama, split_by: user}]":                                  "split_by",
		"auth: {issuers: [{name: corp, url: https://login.test, audience: a}]}":              "no effect unless agent.auth.mode is keys",

		issuers("audience: a, grants: [{claim: groups, value: ml, priority: high}, {rate: 1}]"): "",
		issuers("subject_claim: email"):                                         "issuers[0].audience",
		issuers("audience: a, jwks_url: keys.json"):                             "issuers[0].jwks_url",
		issuers("audience: a, grants: [{claim: groups}]"):                       "only one of claim and value",
		issuers("audience: a, grants: [{rate: 1}, {claim: groups, value: a}]"):  "later grants never apply",
		issuers("audience: a, grants: [{burst: 1}]"):                            "grants[0].burst",
		issuers("audience: a, grants: [{priority: top}]"):                       "grants[0].priority",
		issuers("audience: a}, {name: b, url: https://login.test, audience: b"): "same name or url",
	} {
		text := strings.Replace(regional, "  models: [", "  "+setting+"\n  models: [", 1) + `    - {type: dns, name: a., openai_port: 8000}`
		_, err := Parse("rhumb.yaml", []byte(text), Source{SkipFiles: true})
		if (err == nil) != (problem == "") || err != nil && !strings.Contains(err.Error(), problem) {
			t.Errorf("%s: got %v, want %q", setting, err, problem)
		}
	}
}
