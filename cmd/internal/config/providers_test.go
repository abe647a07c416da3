package config

import (
	"strings"
	"testing"
)

func TestProviderSettings(t *testing.T) {
	const keys, valid = "auth: {mode: keys, pepper_file: p, keys_file: k}", "name: a, url: https://a.test/v1, models: [{name: llama}]"
	for _, c := range []struct{ other, provider, problem string }{
		{keys, valid + ", credential_file: c, header: Api-Key, geographies: [eu], concurrency: 5, tokens_per_day: 100", ""},
		{keys, valid + ", preset: azure, drop: [user], rename: [{name: seed, as: random_seed}]", ""},
		{keys, valid + ", drop: [tools]", "providers[0].drop"},
		{"backends: [http://gpu.test:8000]", valid, ""},
		{"", valid, "no effect unless agent.auth.mode is keys"},
		{keys, valid + "}, {" + valid, "providers[1].name: \"a\" is already the name"},
		{keys, valid + ", header: Api-Key", "providers[0].header"},
		{keys, valid + ", geographies: [E U]", "providers[0].geographies"},
		{keys, valid + ", concurrency: -1", "providers[0].concurrency"},
		{keys, valid + ", tokens_per_day: -1", "providers[0].tokens_per_day"},
		{keys, "name: a, url: https://a.test/v1", "providers[0].models: is missing"},
		{keys, "url: https://a.test/v1, models: [{name: llama}]", "providers[0].name"},
		{keys, "name: a, url: a.test/v1, models: [{name: llama}]", "providers[0].url"},
		{keys, "name: a, url: https://a.test/v1/chat/completions, models: [{name: llama}]", "is the URL of one operation"},
		{keys, `name: a, url: "https://u:hunter2@a.test", models: [{name: llama}]`, "providers[0].url"},
		{keys + "\n  routes: [{name: chat, model: llama}]", "name: a, url: https://a.test, models: [{name: chat}]", "is an alias"},
	} {
		settings := "  " + c.other + "\n  providers: [{" + c.provider + "}]\n  models: ["
		text := strings.Replace(regional, "  models: [", settings, 1) + `    - {type: dns, name: a., openai_port: 8000}`
		_, err := Parse("rhumb.yaml", []byte(text), Source{SkipFiles: true})
		if (err == nil) != (c.problem == "") || err != nil && (!strings.Contains(err.Error(), c.problem) || strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("%s: got %v, want %q", c.provider, err, c.problem)
		}
	}
}

func TestWrappedCredential(t *testing.T) {
	for key, want := range map[string]bool{
		`"sk-1"`: true, `'sk-1'`: true, "Bearer sk-1": true, `{"key":"sk-1"}`: true, "OPENAI_API_KEY=sk-1": true, "export KEY = sk-1": true,
		"sk-1": false, "QUJD=": false, "QUI==": false, "bearer1": false,
	} {
		if wrappedCredential.MatchString(key) != want {
			t.Errorf("%s: want %t", key, want)
		}
	}
}
