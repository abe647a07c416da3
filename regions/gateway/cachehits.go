package gateway

import (
	"encoding/json"
	"maps"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/formats/rewrite"
)

// This file removes from a response every count that shows how much of its prompt was cached. In a cache that
// tenants share, those counts would tell one tenant what another has sent.

// cacheHitEdits make a response read as if nothing had been cached. The result has the same form with and without a hit.
var cacheHitEdits = []rewrite.Edit{
	{Key: "usage", ReplaceValue: inObject(hideHitsInUsage)},
	{Parent: "message", Key: "usage", ReplaceValue: inObject(hideHitsInUsage)},
	{Parent: "response", Key: "usage", ReplaceValue: inObject(hideHitsInUsage)},
	// llama.cpp
	{Key: "timings", ReplaceValue: inObject(hideHitsInTimings)},
	{Parent: "__verbose", Key: "timings", ReplaceValue: inObject(hideHitsInTimings)},
	{Key: "prompt_progress", ReplaceValue: func([]byte) []byte { return []byte("null") }},
	// Ollama
	{Key: "prompt_eval_cached_count", ReplaceValue: func([]byte) []byte { return []byte("0") }},
}

type jsonObject map[string]json.RawMessage

// inObject returns a function that applies edit to a JSON value, if that is an object.
func inObject(edit func(jsonObject)) func([]byte) []byte {
	return func(value []byte) []byte {
		var members jsonObject
		if value[0] != '{' || json.Unmarshal(value, &members) != nil {
			return value
		}
		edit(members)
		edited, _ := json.Marshal(members) // its values were just decoded
		return edited
	}
}

func hideHitsInUsage(usage jsonObject) {
	usage.addTo("input_tokens", "cache_read_input_tokens", "cache_creation_input_tokens") // Anthropic's input excludes those
	maps.DeleteFunc(usage, func(name string, _ json.RawMessage) bool {
		return strings.Contains(name, "cache") || name == "prompt_tokens_details" // some engines send details only after a hit
	})
	if usage["input_tokens_details"] != nil { // the Responses API requires this member
		usage["input_tokens_details"] = json.RawMessage(`{"cached_tokens":0}`)
	}
}

func hideHitsInTimings(timings jsonObject) {
	timings.addTo("prompt_n", "cache_n")
	if timings["cache_n"] != nil {
		timings["cache_n"] = json.RawMessage("0")
	}
	// With prompt_ms, either rate gives the number of tokens that were read.
	delete(timings, "prompt_per_token_ms")
	delete(timings, "prompt_per_second")
}

// addTo adds the counts named parts to the count named total, if the object has that.
func (o jsonObject) addTo(total string, parts ...string) {
	sum, err := strconv.Atoi(string(o[total]))
	if err != nil {
		return
	}
	for _, part := range parts {
		count, _ := strconv.Atoi(string(o[part])) // 0 if it is missing or null
		sum += count
	}
	o[total] = json.RawMessage(strconv.Itoa(sum))
}
