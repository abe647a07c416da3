// Package requestrecords interprets the lists of GET /api/v1/requests, for directors and drills that measure a fleet by them.
package requestrecords

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// MaxListed is the most requests in one list.
const MaxListed = 500

// asideRoutes name a model, but take no slot.
var asideRoutes = []string{
	"metadata", "ready", "config", "stats", "tokenize", "stored_response", "show",
	"model_metadata", "model_ready", "model_config", "model_statistics",
}

// IsInference reports whether a request asked a model for work.
func IsInference(r *usage.Request) bool {
	return r.Model != "" && !slices.Contains(asideRoutes, r.Route)
}

// Inferences returns the requests for work by one model and its adapters. Only one of the two records of a request that spilled over has
// its tokens. Both get them, and one that may lack them is marked [usage.Open], so that it is not measured.
func Inferences(all []usage.Request, model string) []usage.Request {
	all = slices.DeleteFunc(slices.Clone(all), func(r usage.Request) bool { return cmp.Or(r.Base, r.Model) != model || !IsInference(&r) })
	spilled := map[string]usage.Tokens{}
	hasTokens := false
	for i := range all {
		r := &all[i]
		hasTokens = hasTokens || r.Total() > 0
		if isSpilled(r) && r.Total() > 0 {
			spilled[r.ID] = r.Tokens
		}
	}
	for i := range all {
		if r := &all[i]; hasTokens && isSpilled(r) && r.Total() == 0 && r.Outcome == usage.Served {
			r.Tokens = spilled[r.ID]
			if r.Total() == 0 {
				r.Outcome = usage.Open
			}
		}
	}
	return all
}

func isSpilled(r *usage.Request) bool { return r.SpilledTo != "" || r.SpilledFrom != "" }

// Party is the cause of an error.
type Party uint8

// The parties.
const (
	Nobody Party = iota // it was served, or the client left
	Client              // it was invalid, or over its key's limit
	Either              // the pod returned an error, as some do for bad input, or lacks the API
	Fleet
)

// Blame returns whose fault a request's error is.
func Blame(r *usage.Request) Party {
	switch {
	case r.Outcome == usage.Served, r.Outcome == usage.Abandoned, r.Outcome == usage.Open:
		return Nobody
	case strings.HasPrefix(r.Reason, "queue-"):
		return Fleet
	case r.Status >= http.StatusBadRequest && r.Status < http.StatusInternalServerError:
		return Client
	case r.Status == http.StatusNotImplemented:
		return Either
	case r.Reason == "pod-error", r.Reason == "deadline", r.GRPCStatus != "" && r.Outcome == usage.Refused && r.Reason != "no-pod" && r.Reason != "no-link":
		return Either
	default:
		return Fleet
	}
}
