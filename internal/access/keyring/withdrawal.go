package keyring

import (
	"encoding/json"
)

// This file decides between concurrent changes to an API key, so that none brings back access that another has
// withdrawn.
//
// Members of every release apply the change with the highest generation. A change that withdraws something therefore raises
// its generation by a [Weight]. That picks one whole record, so [MergeKeys] and [MergeGraces] add what the others withdraw.

// The weights. Each outweighs many changes of the previous kind, except that two rotations weigh as much as one without a
// grace period: either ends a secret at once.
const (
	earlierExpiry     = 1
	suspension        = 1 << 2
	rotationWithGrace = 1 << 10
	rotation          = 2 * rotationWithGrace

	// Removal is the least weight of a revocation. It usually weighs far more, because it also raises the generation to the time.
	Removal = 1 << 16
)

// Weight returns by how much a change from one version of a key to the next raises the generation.
func Weight(before, after *Key) (weight int64) {
	switch {
	case after.Hash == before.Hash:
	case after.Previous.Until.IsZero():
		weight = rotation
	default:
		weight = rotationWithGrace
	}
	if after.Disabled && !before.Disabled {
		weight += suspension
	}
	if !after.Expires.IsZero() && (before.Expires.IsZero() || after.Expires.Before(before.Expires)) {
		weight += earlierExpiry
	}
	return weight
}

// MergeKeys returns the record of a key that is in force: the prevailing one, but disabled if a concurrent one is.
func MergeKeys(prevailing, concurrent json.RawMessage) json.RawMessage {
	var other struct{ Disabled bool }
	if json.Unmarshal(concurrent, &other) != nil || !other.Disabled {
		return prevailing
	}
	return withField(prevailing, "Disabled", true)
}

// MergeGraces returns the record of a previous secret that is in force: the prevailing one, but with the earlier end if a
// concurrent one is for the same secret.
func MergeGraces(prevailing, concurrent json.RawMessage) json.RawMessage {
	var own, other Grace
	if json.Unmarshal(prevailing, &own) != nil || json.Unmarshal(concurrent, &other) != nil {
		return prevailing
	}
	if own.Secret.Hash != other.Secret.Hash || !other.Secret.Until.Before(own.Secret.Until) {
		return prevailing
	}
	return withField(prevailing, "Secret", other.Secret)
}

// withField keeps the fields that this release does not know, since they may be restrictions.
func withField(record json.RawMessage, name string, value any) json.RawMessage {
	var fields map[string]json.RawMessage
	if json.Unmarshal(record, &fields) != nil || fields == nil {
		return record // agents refuse such a key anyway
	}
	fields[name], _ = json.Marshal(value) // it has been decoded from JSON
	merged, _ := json.Marshal(fields)
	return merged
}
