package engine

import (
	"encoding/json"

	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// parseDetails returns the details of each entry of a model list.
func parseDetails(body []byte) []listing.Details {
	var list struct {
		Data []listing.Details `json:"data"`
	}
	_ = json.Unmarshal(body, &list) // a field of an unexpected type stays empty
	return list.Data
}
