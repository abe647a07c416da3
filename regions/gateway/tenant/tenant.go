// Package tenant derives the values that keep a tenant's state in an engine apart from that of other tenants: the salt of its
// cached prompts, the names of its media and sessions, and the IDs of its Triton requests and sequences.
// All gateways with the same pepper derive the same values.
package tenant

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"strconv"

	"github.com/dchest/siphash"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// Secret is the key from which a tenant's values are derived. The zero value stands for state that all clients share.
type Secret struct{ low, high uint64 }

// Root returns the Secret from which those of all tenants are derived.
func Root(secret [32]byte) Secret {
	return Secret{binary.LittleEndian.Uint64(secret[:]), binary.LittleEndian.Uint64(secret[8:])}
}

// Of returns the Secret of the tenant with the given name.
func (s Secret) Of(name string) Secret {
	low, high := siphash.Hash128(s.low, s.high, []byte(name))
	return Secret{low, high}
}

// IsShared reports whether s is the zero value.
func (s Secret) IsShared() bool { return s == Secret{} }

// Salt returns the tenant's cache_salt. own is the client's salt, if any, which divides the tenant's cache further.
func (s Secret) Salt(own string) string {
	derived := s.Of("salt " + own)
	var raw [16]byte
	binary.LittleEndian.PutUint64(raw[:], derived.low)
	binary.LittleEndian.PutUint64(raw[8:], derived.high)
	return hex.EncodeToString(raw[:])
}

// Prefix returns the text with which the names that the tenant chooses begin in an engine. All prefixes have the same length, so
// no name of one tenant equals that of another.
func (s Secret) Prefix() string {
	var raw [8]byte
	binary.LittleEndian.PutUint64(raw[:], s.Of("names").low)
	return hex.EncodeToString(raw[:]) + "-"
}

// Partition returns the value that keeps the hashes of the tenant's prompts apart, or 0 if s is shared.
func (s Secret) Partition() uint64 {
	if s.IsShared() {
		return 0
	}
	return s.Of("partition").low
}

// Sequence returns the ID under which Triton knows the tenant's sequence id. It is positive, and fits an int64.
func (s Secret) Sequence(id string) uint64 { return max(1, s.Of("sequence "+id).low>>1) }

// SequenceParameter is the parameter in which a request to Triton names its sequence.
const SequenceParameter = "sequence_id"

// SequenceJSON returns the JSON value that replaces that of [SequenceParameter], with the same type. A value that names no
// sequence, or that Triton refuses, stays as it is.
func (s Secret) SequenceJSON(value string) string {
	var text string
	if json.Unmarshal([]byte(value), &text) == nil && text != "" {
		return `"` + strconv.FormatUint(s.Sequence(text), 10) + `"`
	}
	if number, err := strconv.ParseUint(value, 10, 64); err == nil && number != 0 {
		return strconv.FormatUint(s.Sequence(value), 10)
	}
	return value
}

// ReplaceSequence returns the start of a ModelInferRequest with the tenant's ID for its sequence.
func (s Secret) ReplaceSequence(start []byte) []byte {
	if s.IsShared() {
		return start
	}
	return replaceFields(start, peek.ParametersField, s.replaceParameter)
}

// ReplaceRequestID returns the start of a ModelInferRequest with the tenant's prefix before its ID, unless that is empty.
func (s Secret) ReplaceRequestID(start []byte) []byte {
	if s.IsShared() {
		return start
	}
	return replaceFields(start, peek.IDField, func(field []byte) []byte {
		_, wire, tagSize := protowire.ConsumeTag(field)
		id, _ := protowire.ConsumeBytes(field[tagSize:])
		if wire != protowire.BytesType || len(id) == 0 {
			return nil
		}
		return protowire.AppendString(protowire.AppendTag(nil, peek.IDField, wire), s.Prefix()+string(id))
	})
}

// replaceFields replaces each field with the wanted number, unless replace returns nil for it.
func replaceFields(start []byte, wanted protowire.Number, replace func(field []byte) []byte) []byte {
	var edited []byte
	copied := 0
	for at := 0; at < len(start); {
		number, _, size := protowire.ConsumeField(start[at:])
		if size < 0 {
			break
		}
		if number == wanted {
			if own := replace(start[at : at+size]); own != nil {
				edited = append(append(edited, start[copied:at]...), own...)
				copied = at + size
			}
		}
		at += size
	}
	if edited == nil {
		return start
	}
	return append(edited, start[copied:]...)
}

// replaceParameter is ReplaceSequence for one encoded parameter.
func (s Secret) replaceParameter(field []byte) []byte {
	if !bytes.Contains(field, []byte(SequenceParameter)) {
		return nil
	}
	var m inferencepb.ModelInferRequest
	if proto.Unmarshal(field, &m) != nil {
		return nil // the pod rejects the message
	}
	switch id := m.GetParameters()[SequenceParameter].GetParameterChoice().(type) {
	case *inferencepb.InferParameter_Int64Param:
		if id.Int64Param != 0 {
			id.Int64Param = int64(s.Sequence(strconv.FormatUint(uint64(id.Int64Param), 10)))
		}
	case *inferencepb.InferParameter_Uint64Param:
		if id.Uint64Param != 0 {
			id.Uint64Param = s.Sequence(strconv.FormatUint(id.Uint64Param, 10))
		}
	case *inferencepb.InferParameter_StringParam:
		if id.StringParam != "" {
			id.StringParam = strconv.FormatUint(s.Sequence(id.StringParam), 10)
		}
	}
	edited, _ := proto.Marshal(&m) // it was just decoded
	return edited
}
