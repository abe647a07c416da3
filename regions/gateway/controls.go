package gateway

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/gateway/fields"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/client"
)

// IsControl reports whether name is a field or a header that [Policy.Controls] can allow.
func IsControl(name string) bool {
	kind, usual := fields.KindOf(name)
	isField := kind.Guarded() || kind == fields.Session || kind == fields.Nested || usual == fields.SamplingParameters || fields.IsOllamaControl(usual)
	return isField || engine.IsRouterControl(http.CanonicalHeaderKey(name))
}

// fieldsFor returns an empty set of fields, with the rights of a key. Without keys there are no tenants to keep
// apart, so every field passes.
func (policy *accessPolicy) fieldsFor(key *keyring.Key, class core.Class, frontend core.Frontend) fields.Request {
	f := fields.Request{Triton: frontend != core.OpenAI}
	if key == nil {
		return f
	}
	f.Allows = func(name string, kind fields.Kind) bool {
		switch {
		case slices.Contains(policy.controls, name):
			return true
		case fields.NamesSharedState(name, kind) && policy.tenancy.hasSeveral:
			return false
		case kind == fields.Priority: // engines differ in whether high or low values come first
			return class == core.ClassHigh
		default:
			return kind == fields.Shared || kind == fields.UnnamedAdapter && !listsModels(key)
		}
	}
	return f
}

// ownFields returns the fields that the gateway reads only on this route.
func (r route) ownFields() fields.Names {
	switch {
	case r.name == routeShow:
		return fields.OllamaShow
	case r.isOllama():
		return fields.Ollama
	case r.name == routeDecisions:
		return fields.Decisions
	case r.onlyReads():
		return fields.Encoders
	default:
		return nil
	}
}

// forbiddenField returns the text of the refusal for a field that the client may not send.
func forbiddenField(name string) string {
	return fmt.Sprintf("the gateway cannot check this %q against the API key; remove it, or have the operator add it to agent.allow_controls", name)
}

// checkLaterInput ends a gRPC stream at an input that could reach another tenant's state. The second tenant may be newer than
// the stream.
func (g *Gateway) checkLaterInput(input []byte) error {
	name, kind := fields.InputKind(input)
	if policy := g.policy.Load(); fields.NamesSharedState(name, kind) && policy.tenancy.hasSeveral && !slices.Contains(policy.controls, name) {
		return peek.BodyError(forbiddenField(name))
	}
	return nil
}

// listsModels reports whether a key, which may be nil, is restricted to certain models.
func listsModels(key *keyring.Key) bool { return key != nil && len(key.Models) > 0 }

// dropControls makes a JSON request say to the engine only what the gateway has read and allowed.
func (inbound *requestState) dropControls(r *http.Request, body *client.Body, limits client.Limits) error {
	// Given another type, LiteLLM and llama-swap would read the body as a form, which one of its strings could hold.
	if inbound.key != nil && !inbound.fields.Triton && heads.Get(r.Header, "Content-Type") != "application/json" {
		r.Header.Set("Content-Type", "application/json")
	}
	if !inbound.fields.IsEdited() {
		return nil
	}
	edited, err := inbound.replaceBody(r, limits, func(to io.Writer) error { return inbound.fields.WriteEdited(to, body) })
	if err != nil {
		return err
	}
	if size, err := strconv.ParseInt(r.Header.Get(proxy.JSONSizeHeader), 10, 64); err == nil {
		r.Header.Set(proxy.JSONSizeHeader, strconv.FormatInt(size+edited.Length()-body.Length(), 10))
	}
	return nil
}

// dropQueryFields removes the query parameters that some servers prefer to the body's fields. One that names another
// model is an error.
func (inbound *requestState) dropQueryFields(r *http.Request) error {
	if r.URL.RawQuery == "" || r.Method != http.MethodPost || inbound.route.frontend != core.OpenAI {
		return nil
	}
	query := r.URL.Query()
	if query.Has("model") && strings.Join(query["model"], ",") != string(inbound.route.model) {
		return badRequest(`the query names another model than the body; remove "model" from the query`)
	}
	all := len(query)
	maps.DeleteFunc(query, func(name string, _ []string) bool {
		kind, _ := fields.KindOf(name)
		return kind != fields.Ordinary && !kind.Guarded()
	})
	if len(query) < all {
		r.URL.RawQuery = query.Encode()
	}
	return nil
}
