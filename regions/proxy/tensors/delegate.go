package tensors

import (
	"slices"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// Triton rejects a request with an input that the model lacks, and another region's model may be older. A request on a
// gRPC stream therefore asks that region for a count with a parameter: this prefix and the count's name. If the region's
// agent does not know the parameter, it reaches TensorRT-LLM, which ignores it.
const delegatePrefix = "rhumb_return_"

// Delegate replaces any tensors that ask for the counts with parameters.
func (c Counts) Delegate(r *inferencepb.ModelInferRequest) {
	if r.Parameters == nil {
		r.Parameters = map[string]*inferencepb.InferParameter{}
	}
	for _, name := range c {
		at := indexOfInput(r, askPrefix+name)
		if at < 0 {
			continue
		}
		r.Inputs = slices.Delete(r.Inputs, at, at+1)
		if at < len(r.GetRawInputContents()) {
			r.RawInputContents = slices.Delete(r.RawInputContents, at, at+1)
		}
		r.Outputs = slices.DeleteFunc(r.Outputs, func(out *inferencepb.ModelInferRequest_InferRequestedOutputTensor) bool {
			return out.GetName() == name
		})
		r.Parameters[delegatePrefix+name] = &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_BoolParam{BoolParam: true}}
	}
}

// TakeDelegated removes those parameters from a request, and returns the counts that they asked for.
func TakeDelegated(r *inferencepb.ModelInferRequest) (asked Counts) {
	for _, name := range []string{inputCount, outputCount} {
		if r.GetParameters()[delegatePrefix+name] != nil {
			delete(r.Parameters, delegatePrefix+name)
			asked = append(asked, name)
		}
	}
	return asked
}

func indexOfInput(r *inferencepb.ModelInferRequest, name string) int {
	return slices.IndexFunc(r.GetInputs(), func(in *inferencepb.ModelInferRequest_InferInputTensor) bool { return in.GetName() == name })
}
