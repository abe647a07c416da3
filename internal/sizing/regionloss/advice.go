package regionloss

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
)

// LongPrompt is the length, in tokens, from which agents count a prompt as a conversation's context.
const LongPrompt = 8000

// HowToProveCaches is the remedy for a verdict that is unproven because of the caches.
const HowToProveCaches = "Conversations prove the size of the caches as they fill them, and so does a load test with --caches, which evicts " +
	"users' prompts. If you know how many tokens one pod keeps, set the model's cache_tokens in " + settingsfile.OfModels + "."

// LoadTest describes the requests that would show what a model's pods can carry.
type LoadTest struct {
	Model string
	// Prompt, Cached and Output are the mean tokens of the peak's requests.
	Prompt, Cached, Output int
	HasConversations       bool
	// Slots is the most that any region with unproven pods has proven.
	Slots int
}

// Command returns the words of the command that runs the test. If the test would evict users' conversations, it returns only a
// sentence that says so.
func (t LoadTest) Command() (words []string, obstacle string) {
	words = []string{"rhumb", "drill", "load", t.Model}
	if t.Prompt+t.Output > 0 {
		words = append(words, "--prompt-tokens", fmt.Sprint(t.Prompt), "--output-tokens", fmt.Sprint(max(1, t.Output)))
	}
	cached := min(t.Prompt, t.Cached)
	switch isLong := t.Prompt >= LongPrompt; {
	case isLong && cached > t.Prompt/2 && t.Prompt-cached < LongPrompt:
		// With such long prompts, pods slow down long before they are full, so each test may at most double what they have
		// proven.
		words = append(words, "--cached-tokens", fmt.Sprint(cached), "--max-requests", fmt.Sprint(max(1, 2*t.Slots)))
	case isLong && t.HasConversations:
		return nil, fmt.Sprintf("The engines of %s report few cached tokens or none, so a load test with such prompts would evict its conversations. "+
			"vLLM reports cached tokens only with --enable-prompt-tokens-details.", mark.Name(t.Model))
	}
	return words, ""
}
