package gateway

import (
	"cmp"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/gateway/prompthash"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// measureText sets the size of all text that the model reads, which limits, bills, balancing and speed then use. It
// hashes the text in the order in which engines cache it.
func (inbound *requestState) measureText(body *client.Body) {
	var text meter.Text
	var hasher *prompthash.Hasher
	if inbound.needsHashes && inbound.rec.Shape.Prompts <= 1 {
		hasher = new(prompthash.Hasher)
		hasher.Expect(int(body.Length()))
		text.To = hasher
	}
	inbound.fields.WriteText(&text, body, fields.Context)
	inbound.fields.WriteText(&text, body, fields.Prompt)
	if hasher != nil {
		inbound.blocks = partition(hasher.Blocks(), &inbound.fields)
	}
	text.To = nil // what follows would keep a conversation's next turn from matching
	inbound.fields.WriteText(&text, body, fields.Extra)
	if inbound.route.name == routeExtra && text.Size == 0 { // any field may hold the prompt
		_, _ = body.WriteTo(&text) // a body that cannot be read is not sent either
	}
	inbound.promptBytes = cmp.Or(text.Size, inbound.promptBytes)
}

// sizeOf returns the tokens that a request can use.
func (g *Gateway) sizeOf(inbound *requestState) quota.Size {
	if tensors := inbound.route.name == routeInfer || inbound.route.frontend == core.GRPC; tensors && !g.opts.Generates(inbound.route.model) {
		return quota.Size{}
	}
	s := sizeFrom(&inbound.fields, inbound.promptBytes, inbound.rec.Shape.Prompts)
	switch {
	case inbound.route.onlyReads():
		s.Choices = 0
	case inbound.isForm: // the size of a file says little about its tokens
		s.Input = 0
	}
	if s.Output < maxUnmeasured && !g.obeysLimit(inbound) {
		s.Output = 0
	}
	return s
}

func sizeFrom(f *fields.Request, promptBytes, prompts int) quota.Size {
	return quota.Size{Input: meter.Estimate(promptBytes), Choices: int64(choicesOf(f, prompts)), Output: f.MaxTokens()}
}

// choicesOf returns how many responses the pod generates for a request with the given number of prompts.
func choicesOf(f *fields.Request, prompts int) int {
	return max(1, prompts) * max(1, f.Samples, f.Candidates)
}

// obeysLimit reports whether the request limits its output with a field that its engine reads on this route.
func (g *Gateway) obeysLimit(inbound *requestState) bool {
	switch {
	case inbound.route.name == routeInfer: // the limit is a tensor
		return false
	case inbound.route.isOllama():
		return inbound.fields.States(fields.OllamaLimit)
	case inbound.route.name == routeImages, inbound.route.name == routeDecisions:
		return false
	case inbound.route.name == routeResponses:
		return inbound.fields.States("max_output_tokens") && !strings.HasSuffix(inbound.route.fixed, "/compact")
	case inbound.fields.Triton, inbound.fields.States("max_tokens"):
		return true
	case inbound.route.name == routeChat && inbound.fields.States("max_completion_tokens"):
		model, _ := g.lookUp(inbound, inbound.route.model)
		return !model.NeedsMaxTokens
	default:
		return false
	}
}

// limitsTokens reports whether a key, which may be nil, has a limit on tokens or their cost, or a team that may have one.
func limitsTokens(key *keyring.Key) bool {
	if key == nil {
		return false
	}
	return hasTokenLimit(&key.Limits) || hasTokenLimit(&key.UserLimits) || key.Team != ""
}

func hasTokenLimit(l *quota.Limits) bool {
	return l.TokensPerMinute > 0 || l.TokensPerDay > 0 || l.TokensPerMonth > 0 || l.Budget > 0
}
