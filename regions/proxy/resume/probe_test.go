package resume_test

import (
	"testing"

	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

func TestReportedPromptCountSavesAProbeOnlyIfItFits(t *testing.T) {
	const promptTokens, delivered, limit = 3, 4, 10
	for name, c := range map[string]struct{ reported, probes int }{
		"not reported":        {0, 2},
		"reported":            {promptTokens, 1},
		"by another template": {promptTokens + 2, 2},
	} {
		t.Run(name, func(t *testing.T) {
			p := pod{profile: "openai"}
			s := session(t, "openai", `{"model":"llama","prompt":"one two three","stream":true,"max_tokens":10}`)
			s.ServedBy(resume.Support{Continues: true, PromptTokens: c.reported})
			relay(t, s, p.events(t, s.Body())[:delivered])
			probes := 0
			body, err := continueAt(t, s, func(probe []byte) []string {
				probes++
				return p.events(t, probe)
			})
			if err != nil {
				t.Fatal(err)
			}
			if probes != c.probes {
				t.Errorf("%d probes, want %d", probes, c.probes)
			}
			if left, input := read(t, body).MaxTokens, s.Usage().Input; left != limit-delivered || input != promptTokens {
				t.Errorf("%d tokens left and a prompt of %d, want %d and %d", left, input, limit-delivered, promptTokens)
			}
		})
	}
}
