package loadtest

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/url"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/sizing/regionloss"
	"github.com/rhumb-lb/rhumb/simulations/requester"
)

const (
	// task ends a prompt. It asks for long output that does not repeat the prompt, and has about taskTokens.
	task       = ". Write a very long, original story that these words suggest."
	taskTokens = 14

	// conversationTokens is the length of the prompts that fill the caches.
	conversationTokens = 9000
)

// words are so common that each, after a space, is one token for the usual tokenizers.
var words = strings.Fields(`act add age air all and any arm art ask bad bag bar bed big bit box boy bus but buy can car cat cup cut
	day dog dry eat end eye far few fit fly for fun gas get guy hit hot how ice job key kid law lay leg let lie lot low man map may mix
	new not now off oil old one our out own pay put red run say sea see set she sit six sky son sun tax tea ten the top try two use war
	way who why win yes yet you`)

// randomText returns the given number of tokens, which speculative decoding cannot guess as it does repeated text. With the same seed, a longer
// text extends a shorter one.
func randomText(seed uint64, tokens int) string {
	random := rand.New(rand.NewPCG(seed, 0)) //nolint:gosec // the text is no secret
	var text strings.Builder
	for range tokens {
		text.WriteByte(' ')
		text.WriteString(words[random.IntN(len(words))])
	}
	return text.String()
}

// Requests describes chat requests by their lengths in tokens, unless it has a Body.
type Requests struct {
	// All prompts share their first Cached tokens. They differ after those, since more hits would make the pods seem faster.
	Prompt, Cached, Output int
	// Body is posted to Path, or else to the path that its fields suggest.
	Body []byte
	Path string
}

// String describes the requests in a sentence.
func (r Requests) String() string {
	if r.Body != nil {
		return "low-priority copies of your request"
	}
	return fmt.Sprintf("low-priority chats of %d prompt and %d output tokens", r.Prompt, r.Output)
}

func (r Requests) evicts() bool { return r.Body == nil && r.Prompt-r.Cached >= regionloss.LongPrompt }

// next returns a request whose prompt no other nonce gives.
func (r Requests) next(model string, nonce uint64) requester.Request {
	if r.Body != nil {
		return requester.Request{Body: r.Body, Path: r.Path}
	}
	prompt := fmt.Sprintf("%s %d%s%s", randomText(0, r.Cached), nonce, randomText(nonce, r.Prompt-r.Cached-taskTokens), task)
	return requester.Request{Model: model, Prompt: prompt, Tokens: r.Output}
}

// PathFor returns the path of the API that a request's body is written for.
func PathFor(model string, body []byte) string {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(body, &fields) // any other body is for Triton's infer
	triton := "/v2/models/" + url.PathEscape(model)
	for _, api := range []struct{ field, path string }{
		{"messages", "/v1/chat/completions"}, {"prompt", "/v1/completions"}, {"input", "/v1/embeddings"}, {"text_input", triton + "/generate"},
	} {
		if fields[api.field] != nil {
			return api.path
		}
	}
	return triton + "/infer"
}

// conversations is a growing set of long prompts, to which a region's clients return at random.
type conversations struct {
	mu     sync.Mutex
	random *rand.Rand
	first  uint64 // the nonce of the first conversation
	turns  []int  // by conversation
	limit  int
}

func newConversations(seed uint64) *conversations {
	return &conversations{random: rand.New(rand.NewPCG(seed, 0)), first: seed} //nolint:gosec // the order is no secret
}

func (c *conversations) setLimit(limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
}

// next returns a turn that extends its conversation's last prompt.
func (c *conversations) next(model string) requester.Request {
	const turnsPerNewcomer, longestExtension = 4, 1000
	c.mu.Lock()
	defer c.mu.Unlock()
	chosen := c.random.IntN(cmp.Or(len(c.turns), 1))
	if len(c.turns) == 0 || len(c.turns) < c.limit && c.random.IntN(turnsPerNewcomer) == 0 {
		chosen = len(c.turns)
		c.turns = append(c.turns, 0)
	}
	c.turns[chosen]++
	nonce := c.first + uint64(chosen)
	text := randomText(nonce, conversationTokens+min(c.turns[chosen], longestExtension))
	return requester.Request{Model: model, Prompt: fmt.Sprint(nonce, text), Tokens: 1}
}
