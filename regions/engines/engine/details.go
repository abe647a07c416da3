package engine

import (
	"encoding/json"

	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

// Details holds the fields of a model list's entry that clients rely on.
type Details = listing.Details

// parseDetails returns the details of each entry of a model list.
func parseDetails(body []byte) []Details {
	var list struct {
		Data []Details `json:"data"`
	}
	_ = json.Unmarshal(body, &list) // a field of an unexpected type stays empty
	return list.Data
}
