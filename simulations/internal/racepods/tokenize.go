package main

import (
	"encoding/json"
	"hash/fnv"
	"net/http"
	"strings"
)

const vocabularySize = 50_000

// tokenize responds with one ID for each word in the named field, for routers that match tokens.
func (p *pod) tokenize(w http.ResponseWriter, r *http.Request, field string) {
	var request struct {
		Prompt   string
		Messages []struct{ Role, Content string }
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	ids := appendTokens([]uint32{}, request.Prompt)
	for _, message := range request.Messages {
		ids = appendTokens(ids, message.Role)
		ids = appendTokens(ids, message.Content)
	}
	response := map[string]any{field: ids, "count": len(ids), "max_model_len": p.Context}
	_ = json.NewEncoder(w).Encode(response) // fails only if the router has left
}

func appendTokens(ids []uint32, text string) []uint32 {
	for word := range strings.FieldsSeq(text) {
		hash := fnv.New32a()
		_, _ = hash.Write([]byte(word)) // never fails
		ids = append(ids, hash.Sum32()%vocabularySize)
	}
	return ids
}
