package gateway

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
)

// stateFields are the fields of a request that tie it to one pod, or say when it gets one.
type stateFields struct {
	sequence, previousResponse, id string
	start, noStore, stop           bool
	flex                           bool // the request asks for OpenAI's tier for work that can wait
	generatesTokens                bool // a gRPC message is for TensorRT-LLM's engine, which has no profile
	mentionsSequence               bool // a parameter of a gRPC message may name a sequence, even if it is not decoded
	// version is the model version in a gRPC message.
	version string
	// message collects the small fields of a ModelInferRequest.
	message []byte
}

// set records one field or parameter of a request.
func (f *stateFields) set(key, value string) {
	switch key {
	case tenant.SequenceParameter:
		f.sequence = value
	case "sequence_start":
		f.start = value == "true"
	case "previous_response_id":
		f.previousResponse = value
	case "store":
		f.noStore = value == "false"
	case "id":
		f.id = value
	case "service_tier":
		f.flex = value == "flex"
	case "stop":
		f.stop = value == "true"
	}
}

// isInSequence reports whether the request names a sequence. Triton treats 0 as none.
func (f *stateFields) isInSequence() bool { return f.sequence != "" && f.sequence != "0" }

// makeOwn replaces the client's IDs with those that the pod gets.
func (f *stateFields) makeOwn(sequences, requests tenant.Secret) {
	if f.id != "" && !requests.IsShared() {
		f.id = requests.Prefix() + f.id
	}
	if f.isInSequence() && !sequences.IsShared() {
		f.sequence = strconv.FormatUint(sequences.Sequence(f.sequence), 10)
	}
}

// maxDecoded is how many bytes of an inference request are fully decoded. It is
// enough for the parameters of a normal request, and for the whole of a request
// that only cancels another.
const maxDecoded = 16 << 10

// messageField collects one field of a ModelInferRequest for decodeMessage.
func (f *stateFields) messageField(number int, content []byte) {
	f.mentionsSequence = f.mentionsSequence || number == peek.ParametersField && bytes.Contains(content, []byte(tenant.SequenceParameter))
	if len(f.message) < maxDecoded/2 || number <= peek.ParametersField && len(f.message) < maxDecoded {
		f.message = protowire.AppendBytes(protowire.AppendTag(f.message, protowire.Number(number), protowire.BytesType), content)
	}
}

func (f *stateFields) decodeMessage() {
	var m inferencepb.ModelInferRequest
	_ = proto.Unmarshal(f.message, &m) // the pod rejects a malformed message
	f.id = m.GetId()
	f.version = m.GetModelVersion()
	f.message = nil
	for i, input := range m.GetInputs() {
		f.generatesTokens = f.generatesTokens || input.GetName() == outputLengthInput
		if raw := m.GetRawInputContents(); input.GetName() == "stop" {
			f.stop = slices.Contains(input.GetContents().GetBoolContents(), true) || len(raw) == len(m.GetInputs()) && string(raw[i]) == "\x01"
		}
	}
	for key, parameter := range m.GetParameters() {
		switch p := parameter.GetParameterChoice().(type) {
		case *inferencepb.InferParameter_BoolParam:
			f.set(key, strconv.FormatBool(p.BoolParam))
		case *inferencepb.InferParameter_Int64Param:
			f.set(key, strconv.FormatInt(p.Int64Param, 10))
		case *inferencepb.InferParameter_Uint64Param:
			f.set(key, strconv.FormatUint(p.Uint64Param, 10))
		case *inferencepb.InferParameter_StringParam:
			f.set(key, p.StringParam)
		}
	}
}

// decodeInfer sets f.stop if an HTTP infer request has an input "stop" whose value is true.
func (f *stateFields) decodeInfer(body []byte) {
	if !bytes.Contains(body, []byte(`"stop"`)) {
		return
	}
	var request struct {
		Inputs []struct {
			Name       string
			Data       json.RawMessage
			Parameters struct {
				Size uint `json:"binary_data_size"`
			}
		}
	}
	d := json.NewDecoder(bytes.NewReader(body))
	if d.Decode(&request) != nil {
		return
	}
	tensors := body[d.InputOffset():]
	for _, input := range request.Inputs {
		size := min(input.Parameters.Size, uint(len(tensors)))
		if input.Name == "stop" {
			f.stop = string(tensors[:size]) == "\x01" || string(bytes.Trim(input.Data, "[] \t\r\n")) == "true"
		}
		tensors = tensors[size:]
	}
}

// of returns the state stored on a pod, such as a Triton sequence or a stored response, that a
// request with these fields uses or creates on route r.
func (f *stateFields) of(r route) core.State {
	switch {
	case r.response != "":
		return core.State{Kind: core.StateResponse, ID: r.response}
	case r.name == routeResponses && !f.noStore:
		return core.State{Kind: core.StateResponse, ID: f.previousResponse, Creates: true}
	case r.frontend == core.OpenAI && f.previousResponse != "":
		return core.State{Kind: core.StateResponse, ID: f.previousResponse}
	case r.frontend == core.OpenAI, r.takesNoSlot():
		return core.State{}
	case f.isInSequence():
		return core.State{Kind: core.StateSequence, ID: f.sequence, Creates: f.start}
	case f.id != "":
		return core.State{Kind: core.StateRequest, ID: f.id, Creates: !f.stop}
	default:
		return core.State{}
	}
}

// findResponse serves a request that names a stored response but no model. It
// tries each model that the client's key allows.
func (g *Gateway) findResponse(policy *accessPolicy, inbound *requestState, r *http.Request) error {
	r.Body = http.NoBody
	r.ContentLength = 0 // these routes take no body
	models := g.fleetModels(inbound)
	if inbound.routing.stored.engine != "" {
		models = inbound.names.Routes().WithModels(models) // Options.Models lacks those of other regions
	}
	for _, model := range models {
		if !g.mayHoldResponse(inbound, model) {
			continue
		}
		inbound.route.model = model
		w := &missFilter{ResponseWriter: inbound, header: http.Header{}, judge: discardNotFound}
		g.forwarder.Forward(policy.sealResponseIDs(w, inbound), r, new(g.request(inbound, r)))
		if w.fate == deliver {
			return nil
		}
	}
	inbound.route.model = ""
	id := cmp.Or(inbound.routing.stored.client, inbound.route.response)
	return &refusal{status: http.StatusNotFound, text: "no ready pod has the response " + id}
}

// mayHoldResponse reports whether to ask a model for the stored response that a request names.
func (g *Gateway) mayHoldResponse(inbound *requestState, model core.ModelName) bool {
	if inbound.routing.stored.engine != "" {
		return inbound.routing.stored.heldBy(model) && inbound.rights().Reaches(model)
	}
	m, _ := g.lookUp(inbound, model)
	isAskedAsBase := m.Base != "" && inbound.rights().Reaches(m.Base)
	lacksAPI := m.IsOnPods() && !slices.Contains(m.APIs, core.OpenAI.String())
	return !isAskedAsBase && !lacksAPI && inbound.rights().Reaches(model)
}

// discardNotFound discards the response of a model that does not have a stored response.
func discardNotFound(status int, reason string) fate {
	if status == http.StatusNotFound || reason == "no-pod" || reason == "no-link" || reason == "no-port" {
		return discard
	}
	return deliver
}
