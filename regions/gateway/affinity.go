package gateway

import (
	"net/http"
	"net/netip"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file derives the key by which related requests are routed to the same pod.

// affinityPromptBytes is the length of the prompt prefix used as an affinity key: four KV cache blocks of
// 16 tokens at 4 bytes each. Sharing a shorter prefix saves too little computation to be worth
// routing by. A longer one, such as the 256 tokens that other routers hash, separates requests that
// share a short system prompt.
const affinityPromptBytes = 256

// affinityOf returns the request's affinity key, or "" if it has none. key is the ID of its API key and
// prompt its prompt prefix; both may be empty.
func affinityOf(a core.Affinity, r *http.Request, client netip.Addr, key string, prompt []byte) string {
	switch a.By {
	case "header":
		return strings.Join(r.Header.Values(a.Name), ",")
	case "cookie":
		c, err := r.Cookie(a.Name)
		if err != nil {
			return ""
		}
		return c.Value
	case "key":
		return key
	case "uri":
		return r.RequestURI
	case "client":
		if !client.IsValid() {
			return ""
		}
		return client.String()
	case "prompt":
		return string(prompt)
	default:
		return ""
	}
}
