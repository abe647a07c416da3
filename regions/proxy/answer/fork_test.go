package answer

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// wholePayload stands for a client's body that Events replaces.
type wholePayload struct{ Payload }

func (wholePayload) Whole() bool { return true }

// TestForkIsIndependent continues a fork while the original goes on. The race detector finds any state that they share.
func TestForkIsIndependent(t *testing.T) {
	for name, c := range map[string]struct {
		profile           resume.Profile
		body, head, delta string
	}{
		"chat": {
			resume.Chat(), `{"messages":[{"role":"user","content":"go"}],"max_tokens":99,"stream":true}`,
			"", `data: {"id":"a","choices":[{"index":0,"delta":{"content":%q}}]}`,
		},
		"messages": {
			resume.Messages(), `{"messages":[{"role":"user","content":"go"}],"max_tokens":99,"stream":true}`,
			`event: message_start` + "\n" + `data: {"type":"message_start","message":{"id":"a","usage":{"input_tokens":3}}}` + "\n\n" +
				`event: content_block_start` + "\n" + `data: {"type":"content_block_start","index":0,"content_block":{"type":"text","text":""}}` + "\n\n",
			`event: content_block_delta` + "\n" + `data: {"type":"content_block_delta","index":0,"delta":{"type":"text_delta","text":%q}}`,
		},
	} {
		hear := func(a Answer, words ...string) {
			for _, word := range words {
				a.Hear(fmt.Appendf(nil, c.delta+"\n\n", word))
			}
		}
		continuation := func(a Answer) string {
			if _, err := a.Continue(time.Now()); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			body, _ := io.ReadAll(a.Open(func() {}))
			return string(body)
		}
		original := NewEvents(c.profile, resume.DefaultLimits(), wholePayload{}, section(c.body))
		original.ServedBy(resume.Support{Continues: true, PromptTokens: 3})
		original.Hear([]byte(c.head))
		hear(original, "one", " two")
		fork := Fork(original)
		var both sync.WaitGroup
		var ofFork string
		both.Go(func() { ofFork = continuation(fork) })
		hear(original, " three")
		ofOriginal := continuation(original)
		both.Wait()
		if !strings.Contains(ofFork, `"one two"`) || !strings.Contains(ofOriginal, `"one two three"`) {
			t.Errorf("%s: the fork continues with %s, and the original with %s", name, ofFork, ofOriginal)
		}
	}
}
