package gateway

import (
	"cmp"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/fields"
	"github.com/rhumb-lb/rhumb/regions/gateway/internal/prompthash"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/internal/meter"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
	"github.com/rhumb-lb/rhumb/regions/quota"
)

// measureText sets the size of all text that the model reads, which limits, bills, balancing and speed then use. It
// hashes the text in the order in which engines cache it.
func (v *requestState) measureText(body *client.Body) {
	var text meter.Text
	var hasher *prompthash.Hasher
	if v.needsHashes {
		hasher = new(prompthash.Hasher)
		text.To = hasher
	}
	v.fields.WriteText(&text, body, fields.Context)
	v.fields.WriteText(&text, body, fields.Prompt)
	if hasher != nil {
		v.keepHashes(hasher.Blocks())
	}
	text.To = nil // what follows would keep a conversation's next turn from matching
	v.fields.WriteText(&text, body, fields.Extra)
	if v.route.name == routeExtra && text.Size == 0 { // any field may hold the prompt
		_, _ = body.WriteTo(&text) // a body that cannot be read is not sent either
	}
	v.promptBytes = cmp.Or(text.Size, v.promptBytes)
}

// sizeOf returns the tokens that a request can use.
func (g *Gateway) sizeOf(v *requestState) quota.Size {
	if tensors := v.route.name == routeInfer || v.route.frontend == regions.GRPC; tensors && !g.opts.Generates(v.route.model) {
		return quota.Size{}
	}
	s := sizeFrom(&v.fields, v.promptBytes)
	s.Choices *= int64(max(1, v.rec.Shape.Prompts))
	switch {
	case v.route.name == routeEmbeddings, v.route.name == routeRerank, v.route.name == routeTokenize:
		s.Choices = 0
	case v.isForm: // the size of a file says little about its tokens
		s.Input = 0
	}
	if s.Output < maxUnmeasured && !g.obeysLimit(v) {
		s.Output = 0
	}
	return s
}

func sizeFrom(f *fields.Request, promptBytes int) quota.Size {
	return quota.Size{Input: meter.Estimate(promptBytes), Choices: int64(max(1, f.Samples, f.Candidates)), Output: f.MaxTokens()}
}

// obeysLimit reports whether the request limits its output with a field that its engine reads on this route.
func (g *Gateway) obeysLimit(v *requestState) bool {
	switch {
	case v.route.name == routeInfer: // the limit is a tensor
		return false
	case v.route.isOllama():
		return v.fields.States(fields.OllamaLimit)
	case v.route.name == routeResponses:
		return v.fields.States("max_output_tokens")
	case v.fields.Triton, v.fields.States("max_tokens"):
		return true
	case v.route.name == routeChat && v.fields.States("max_completion_tokens"):
		model, _ := g.lookUp(v, v.route.model)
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
