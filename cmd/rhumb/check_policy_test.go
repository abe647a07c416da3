package main

import (
	"path/filepath"
	"strings"
	"testing"
)

// A policy that a daemon would refuse, or could not apply, fails the check on a machine that has none of the daemon's other files.
func TestCheckConfigChecksAPolicyWithoutOtherFiles(t *testing.T) {
	const (
		agent    = "../../deploy/agent.yaml"
		director = "../../deploy/director.yaml"
		keys     = "keys: [{id: a, sha256: 9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08}]"
	)
	keyless := filepath.Join(t.TempDir(), "agent.yaml")
	writeText(t, keyless, "agent: {backends: ['http://127.0.0.1:8000'], auth: {mode: none}}")
	for _, c := range []struct{ config, policy, want string }{
		{agent, keys, ""},
		{director, "zone: {names: [{name: chat-eu, model: llama}]}", ""},
		{agent, "teams: [{name: lab, limits: {budgte: 3}}]", "budgte"},
		{director, "zone: {names: [{name: chat-eu, policy: missing}]}", "missing"},
		{director, "zone: {names: [{name: chat.inference.example.com, model: llama}]}", "relative to the zone"},
		{agent, "keys: [{id: a}]", "has no sha256"},
		{agent, strings.Replace(keys, "id: a", "id: a, team: reserch", 1), `no team "reserch"`},
		{keyless, keys, "the gateway requires none"},
	} {
		file := filepath.Join(t.TempDir(), "policy.yaml")
		writeText(t, file, c.policy)
		code, _, stderr := rhumb(t, "check", "config", c.config, "--skip-files", "--policy", file)
		if (code == exitOK) != (c.want == "") || !strings.Contains(stderr, c.want) {
			t.Errorf("%s with %s: exit %d, %q; want %q", c.config, c.policy, code, stderr, c.want)
		}
	}
}
