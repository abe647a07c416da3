package gateway

import (
	"bytes"
	"net/http"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// This file sets to zero every count in a response that shows how much of its prompt was cached. In a cache that
// tenants share, those counts would tell one tenant what another has sent.

// hitHider hides a response's counts of cached tokens, unless they are known to be the tenant's own. The proxy has read the
// counts before.
type hitHider struct {
	http.ResponseWriter
	account  *meter.Account
	json     *rewrite.JSON // nil unless the response is edited
	isStream bool
	started  bool
}

func (w *hitHider) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *hitHider) WriteHeader(status int) {
	w.started = status >= http.StatusOK
	kind := heads.Get(w.Header(), "Content-Type")
	w.isStream = strings.Contains(kind, "event-stream") // it may move to another pod
	if status == http.StatusOK && (w.isStream || strings.Contains(kind, "json") && !w.account.HasOwnHits(false)) {
		w.Header().Del("Content-Length")
		w.json = &rewrite.JSON{To: w.ResponseWriter, Edits: cacheHitEdits, Keeps: w.keeps}
	}
	w.ResponseWriter.WriteHeader(status)
}

// keeps reports whether the client gets a value with counts as it is.
func (w *hitHider) keeps(e *rewrite.Edit, value []byte) bool {
	return string(value) == "null" || w.account.HasOwnHits(e.Key == "usage" && meter.HasCacheHit(value))
}

func (w *hitHider) Write(p []byte) (int, error) {
	if !w.started {
		w.WriteHeader(http.StatusOK)
	}
	isWholeEvents := w.isStream && w.json != nil && w.json.IsBetweenObjects() && bytes.HasSuffix(p, []byte("\n\n"))
	if w.json == nil || isWholeEvents && !mayHaveCounts(p) {
		return w.ResponseWriter.Write(p)
	}
	return w.json.Write(p)
}

// countMarks has a part of the name of every count that cacheHitEdits change. The event of a token has none, and searching for
// them is much quicker than following its JSON.
var countMarks = [][]byte{[]byte("_tokens"), []byte("cache"), []byte("timing"), []byte("prompt_progress")}

func mayHaveCounts(events []byte) bool {
	return slices.ContainsFunc(countMarks, func(mark []byte) bool { return bytes.Contains(events, mark) })
}

// cacheHitEdits make a response read as if nothing had been cached. The result has the same form with and without a hit.
var cacheHitEdits = []rewrite.Edit{
	{Key: "usage", ReplaceValue: hideHitsInUsage},
	{Parent: "message", Key: "usage", ReplaceValue: hideHitsInUsage},
	{Parent: "response", Key: "usage", ReplaceValue: hideHitsInUsage},
	// llama.cpp
	{Key: "timings", ReplaceValue: hideHitsInTimings},
	{Parent: "__verbose", Key: "timings", ReplaceValue: hideHitsInTimings},
	{Key: "prompt_progress", ReplaceValue: null},
	// Ollama
	{Key: "prompt_eval_cached_count", ReplaceValue: zero},
	// SGLang's own API
	{Parent: "meta_info", Key: "cached_tokens", ReplaceValue: zero},
	{Parent: "meta_info", Key: "cached_tokens_details", ReplaceValue: null},
	// Dynamo
	{Parent: "nvext", Key: "timing", ReplaceValue: zeroMembers(func(name string) bool { return name == "kv_hit_rate" })},
}

func zero([]byte) []byte { return []byte("0") }
func null([]byte) []byte { return []byte("null") }

func mentionsCache(name string) bool { return strings.Contains(name, "cache") }

// hideHitsInUsage writes the counts of hits at the end and in every response, because some engines send them only after a hit.
func hideHitsInUsage(value []byte) []byte {
	usage, ok := parseMembers(value)
	if !ok {
		return value
	}
	out := make(objectText, 0, len(value)+64)
	for _, m := range usage {
		switch name := string(m.name); {
		case name == "input_tokens": // Anthropic's input excludes the others
			out = out.with(m.name, usage.sum(name, "cache_read_input_tokens", "cache_creation_input_tokens"))
		case name == "input_tokens_details": // the Responses API requires this member
			out = out.with(m.name, zeroMembers(mentionsCache)(m.value))
		case name != "prompt_tokens_details" && !mentionsCache(name):
			out = out.with(m.name, m.value)
		}
	}
	switch {
	case usage.get("prompt_tokens") != nil:
		out = out.with([]byte("prompt_tokens_details"), hideHitsInDetails(usage.get("prompt_tokens_details")))
	case usage.get("input_tokens") != nil && usage.get("total_tokens") == nil && usage.get("input_tokens_details") == nil:
		out = out.with([]byte("cache_creation_input_tokens"), zero(nil)).with([]byte("cache_read_input_tokens"), zero(nil))
	}
	return out.closed()
}

// hideHitsInDetails keeps only the other counts that are not 0, since an engine would have sent those without a hit too.
func hideHitsInDetails(value []byte) []byte {
	details, _ := parseMembers(value) // none if it is missing or null
	out := objectText(`{"cached_tokens":0`)
	for _, m := range details {
		if !mentionsCache(string(m.name)) && bytes.ContainsAny(m.value, "123456789") {
			out = out.with(m.name, m.value)
		}
	}
	return out.closed()
}

func hideHitsInTimings(value []byte) []byte {
	timings, ok := parseMembers(value)
	if !ok {
		return value
	}
	var out objectText
	for _, m := range timings {
		switch name := string(m.name); name {
		case "prompt_n":
			m.value = timings.sum(name, "cache_n")
		case "cache_n", "prompt_per_token_ms", "prompt_per_second": // with prompt_ms, either rate gives the tokens that were read
			m.value = zero(nil)
		}
		out = out.with(m.name, m.value)
	}
	return out.closed()
}

// zeroMembers returns a function that sets the selected members of an object to 0, or empties them if they are lists.
func zeroMembers(selects func(name string) bool) func([]byte) []byte {
	return func(value []byte) []byte {
		all, ok := parseMembers(value)
		if !ok {
			return value
		}
		var out objectText
		for _, m := range all {
			if isSelected := selects(string(m.name)); isSelected && m.value[0] == '[' {
				m.value = []byte("[]")
			} else if isSelected {
				m.value = zero(nil)
			}
			out = out.with(m.name, m.value)
		}
		return out.closed()
	}
}
