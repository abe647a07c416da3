package tensors

import (
	"bytes"
	"regexp"
	"slices"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// Counts lists the outputs with token counts that the proxy asks for, and then hides from the client.
type Counts []string

// MissingCounts returns the counts that a request for a single prompt says nothing about.
func (v Values) MissingCounts() (missing Counts) {
	if v.tensors[promptID].elements != 1 {
		return nil
	}
	if !v.tensors[askInputID].isPresent {
		missing = append(missing, inputCount)
	}
	if !v.tensors[askOutputID].isPresent {
		missing = append(missing, outputCount)
	}
	return missing
}

// AskGenerate returns a generate request that asks for the counts. body must be the one that lacks them.
func (c Counts) AskGenerate(body []byte) []byte {
	out := slices.Clip(body[:bytes.LastIndexByte(body, '}')])
	for _, name := range c {
		out = append(out, `,"`+askPrefix+name+`":true`...)
	}
	return append(out, '}')
}

// countMember matches a count that follows another member, as all do: Triton sorts them after model_name. Generated
// text cannot match, because its quotes are escaped.
var countMember = regexp.MustCompile(`,"(` + inputCount + `|` + outputCount + `)":(?:\d+|\[[\d,]*\])`)

// HideInGenerate returns a generate response, or its start, without the counts.
func (c Counts) HideInGenerate(body []byte) []byte {
	return countMember.ReplaceAllFunc(body, func(member []byte) []byte {
		if slices.Contains(c, string(countMember.FindSubmatch(member)[1])) {
			return nil
		}
		return member
	})
}

// AskCall makes a gRPC request ask for the counts.
func (c Counts) AskCall(r *inferencepb.ModelInferRequest) {
	var shape []int64 // with the batch dimension, if the model has one
	for _, in := range r.GetInputs() {
		if in.GetName() == textInput {
			shape = in.GetShape()
		}
	}
	for _, name := range c {
		in := &inferencepb.ModelInferRequest_InferInputTensor{Name: askPrefix + name, Datatype: "BOOL", Shape: shape}
		if r.Inputs = append(r.Inputs, in); len(r.GetRawInputContents()) > 0 {
			r.RawInputContents = append(r.RawInputContents, []byte{1})
		} else {
			in.Contents = &inferencepb.InferTensorContents{BoolContents: []bool{true}}
		}
		if len(r.GetOutputs()) > 0 {
			r.Outputs = append(r.Outputs, &inferencepb.ModelInferRequest_InferRequestedOutputTensor{Name: name})
		}
	}
}

// HideInCall returns a copy of a gRPC response without the counts.
func (c Counts) HideInCall(r *inferencepb.ModelInferResponse) *inferencepb.ModelInferResponse {
	own := &inferencepb.ModelInferResponse{ModelName: r.GetModelName(), ModelVersion: r.GetModelVersion(), Id: r.GetId(), Parameters: r.GetParameters()}
	own.ProtoReflect().SetUnknown(r.ProtoReflect().GetUnknown())
	for n, out := range r.GetOutputs() {
		if slices.Contains(c, out.GetName()) {
			continue
		}
		own.Outputs = append(own.Outputs, out)
		if raw := r.GetRawOutputContents(); n < len(raw) {
			own.RawOutputContents = append(own.RawOutputContents, raw[n])
		}
	}
	return own
}
