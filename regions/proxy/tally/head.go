package tally

import (
	"bytes"
	"math"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// So many bytes of a message are read. Its ID and parameters precede its tensors.
const requestHeadSize, responseHeadSize = 16 << 10, 8 << 10

// Field numbers of ModelInferRequest and ModelInferResponse, of ModelStreamInferResponse, and of a map's entry.
const (
	fieldVersion, fieldID, fieldParameters, fieldTensors = 2, 3, 4, 5
	fieldError, fieldResponse                            = 1, 2
	fieldKey, fieldValue                                 = 1, 2
)

const (
	markerParameter = "triton_enable_empty_final_response"
	finalParameter  = "triton_final_response"
	// trueParameter is an InferParameter whose bool_param is true.
	trueParameter = "\x08\x01"
)

var (
	// askForMarker sets markerParameter when it is appended to a request, since a map's last entry for a key wins.
	askForMarker = rpc.Message(nil).String(fieldParameters, string(rpc.Message(nil).String(fieldKey, markerParameter).String(fieldValue, trueParameter)))
	noID         = xxhash.Sum64(nil)
)

// marker says who asks for the empty response that marks a request's end.
type marker uint8

const (
	markerAdded   marker = iota // the tally
	markerWanted                // the client
	markerUnknown               // the parameters are unreadable, so the request ends with its first response
)

type requestHead struct {
	id                              uint64 // hashed, because the client chooses its length
	marker                          marker
	hasVersion, inSequence, cancels bool
}

func parseRequest(m message) requestHead {
	head := requestHead{id: noID}
	reachedTensors := false
	complete := eachField(m.head, func(number protowire.Number, content []byte) {
		switch number {
		case fieldVersion:
			head.hasVersion = len(content) > 0
		case fieldID:
			head.id = xxhash.Sum64(content)
		case fieldParameters:
			head.setParameter(parseEntry(content))
		case fieldTensors:
			reachedTensors = true
		}
	})
	readable := complete
	if !m.whole() {
		readable = reachedTensors && m.size <= math.MaxInt32-len(askForMarker)
	}
	if !readable {
		head.marker = markerUnknown
	}
	if m.whole() && bytes.Contains(m.head, []byte("stop")) {
		var r inferencepb.ModelInferRequest
		head.cancels = proto.Unmarshal(m.head, &r) == nil && resume.IsCancellation(&r)
	}
	return head
}

func (h *requestHead) setParameter(key, value []byte) {
	switch string(key) {
	case markerParameter:
		if string(value) == trueParameter {
			h.marker = markerWanted
		}
	case "sequence_id":
		isZero := len(value) < 2 || value[1] == 0 // after the tag comes a number, or a string's length
		h.inSequence = !isZero
	}
}

// finality is the value of a response's finalParameter.
type finality uint8

const (
	unflagged finality = iota
	notFinal
	final
)

type responseHead struct {
	id                        uint64
	final                     finality
	hasVersion, failed, empty bool
}

func parseResponse(m message) responseHead {
	head := responseHead{id: noID, empty: m.whole()}
	eachField(m.head, func(number protowire.Number, content []byte) {
		switch number {
		case fieldError:
			head.failed = len(content) > 0
		case fieldResponse:
			eachField(content, head.setField)
		}
	})
	return head
}

func (h *responseHead) setField(number protowire.Number, content []byte) {
	switch number {
	case fieldVersion:
		h.hasVersion = len(content) > 0
	case fieldID:
		h.id = xxhash.Sum64(content)
	case fieldParameters:
		switch key, value := parseEntry(content); {
		case string(key) != finalParameter:
			h.empty = false
		case string(value) == trueParameter:
			h.final = final
		default:
			h.final = notFinal
		}
	case fieldTensors:
		h.empty = false
	}
}

func parseEntry(entry []byte) (key, value []byte) {
	eachField(entry, func(number protowire.Number, content []byte) {
		switch number {
		case fieldKey:
			key = content
		case fieldValue:
			value = content
		}
	})
	return key, value
}

// eachField visits the length-delimited fields in b, of which the last may be cut short. It reports whether b is a
// valid and complete message.
func eachField(b []byte, visit func(protowire.Number, []byte)) bool {
	for len(b) > 0 {
		number, kind, tagSize := protowire.ConsumeTag(b)
		if tagSize < 0 {
			return false
		}
		b = b[tagSize:]
		if length, n := protowire.ConsumeVarint(b); kind == protowire.BytesType && n > 0 {
			visit(number, b[n:][:min(length, uint64(len(b)-n))])
		}
		size := protowire.ConsumeFieldValue(number, kind, b)
		if size < 0 {
			return false
		}
		b = b[size:]
	}
	return true
}
