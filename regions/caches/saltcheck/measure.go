// Package saltcheck finds out whether a pod keeps prompts with different cache salts apart. Engines and their plugins may accept
// the salt and ignore it, on some routes or on all.
//
// [Measure] sends one text with several salts (measure.go), and a [Check] holds the result and says when to measure again
// (check.go). The package has no clock or I/O.
package saltcheck

import (
	"crypto/rand"
	"encoding/json"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Result is what is known about a pod's handling of the salt.
type Result uint8

// The verdicts. Only Obeyed lets a tenant see the pod's counts of cached tokens.
const (
	Unknown Result = iota
	Obeyed
	Ignored
)

// API is a route on which a pod can be measured.
type API uint8

const (
	chat API = iota
	completions
	messages
	responses
	apis
)

var paths = [apis]string{"/v1/chat/completions", "/v1/completions", "/v1/messages", "/v1/responses"}

// Path returns the path of the API's requests.
func (a API) Path() string { return paths[a] }

// APIOf returns the API to which a path belongs, or false if it cannot be measured.
func APIOf(path string) (API, bool) {
	for api, own := range paths {
		if path == own {
			return API(api), true
		}
	}
	return responses, strings.HasPrefix(path, paths[responses]+"/") // a stored response
}

// request returns the body of a request for as little output as the API allows.
func (a API) request(model, text string) []byte {
	members := map[string]any{"model": model, "max_tokens": 1}
	switch a {
	case completions:
		members["prompt"] = text
	case responses:
		members = map[string]any{"model": model, "max_output_tokens": 16, "store": false, "input": text}
	default:
		members["messages"] = []map[string]string{{"role": "user", "content": text}}
	}
	body, _ := json.Marshal(members) // these types always marshal
	return body
}

// textSizes are the tokens of the texts that are tried. The first fills two of LMCache's chunks. The second is for hybrid models,
// whose blocks have up to about 2,000 tokens.
var textSizes = [...]int{600, 5000}

// Send sends a request with a salt to the pod, and returns the counts in its response. ok is false if it was not served.
type Send func(body []byte, salt string) (counts usage.Tokens, ok bool)

// Measure sends a new text twice with one salt, which must give a hit, and then once with each of strangers other salts, which
// must give none. A router needs several, because it may send one to a worker that lacks the text.
func Measure(api API, model string, strangers int, send Send) Result {
	for _, size := range textSizes {
		body, salt := api.request(model, rand.Text()+strings.Repeat(" the", size)), rand.Text()
		if first, ok := send(body, salt); !ok || isHit(first) {
			return Unknown
		}
		switch second, ok := send(body, salt); {
		case !ok:
			return Unknown
		case isHit(second):
			return measureStrangers(body, strangers, send)
		}
	}
	return Unknown
}

func measureStrangers(body []byte, strangers int, send Send) Result {
	for range strangers {
		switch counts, ok := send(body, rand.Text()); {
		case ok && isHit(counts):
			return Ignored
		case !ok, counts.Cached > 0, counts.Input == 0:
			return Unknown
		}
	}
	return Obeyed
}

// isHit reports whether more of a prompt was cached than a chat template can explain.
func isHit(counts usage.Tokens) bool { return counts.Cached > 0 && 3*counts.Cached >= counts.Input }
