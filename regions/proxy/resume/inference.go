package resume

import (
	"bytes"
	"maps"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
)

// These are Triton's gRPC parameters for the final marker, which flags a
// request's last response. The first is the marker itself. The second asks
// Triton to send the marker even if that takes an empty response.
const (
	finalMark       = "triton_final_response"
	enableFinalMark = "triton_enable_empty_final_response"
)

// Inference adapts a [Session] to one request on a gRPC ModelStreamInfer stream. Text is in
// BYTES tensors. The request is resumed by the same rules as the equivalent generate_stream
// JSON. Messages passed in are never modified.
type Inference struct {
	session     *Session
	in          *inferencepb.ModelInferRequest
	wantsMarker bool // the client asked for the final marker
	frame       *inferencepb.ModelInferResponse
	final       bool // the pod's last response was seen
	marked      bool // the client has received the final marker
}

// OpenInference parses the client's request, which it retains.
func OpenInference(p Profile, l Limits, r *inferencepb.ModelInferRequest) *Inference {
	i := &Inference{in: r, wantsMarker: r.GetParameters()[enableFinalMark].GetBoolParam()}
	if p.Name == openai {
		p = Profile{} // OpenAI has no gRPC API
	}
	i.session = open(p, l, false, describe(r))
	return i
}

// describe converts a request's inputs and parameters to JSON. It returns nil if that is not
// possible.
func describe(r *inferencepb.ModelInferRequest) []byte {
	raw := r.GetRawInputContents()
	if len(raw) > 0 && len(raw) != len(r.GetInputs()) || len(r.GetInputs())+len(r.GetParameters()) > 2*maxMembers {
		return nil
	}
	b := append(appendQuoted([]byte(`{"id":`), r.GetId()), `,"parameters":{`...)
	for name, p := range r.GetParameters() {
		value, ok := parameterJSON(p)
		if !ok {
			return nil
		}
		if b[len(b)-1] != '{' {
			b = append(b, ',')
		}
		b = append(append(appendQuoted(b, name), ':'), value...)
	}
	b = append(b, '}')
	for n := range r.GetInputs() {
		in := r.GetInputs()[n]
		value, ok := input(r, n).json()
		if !ok || len(in.GetParameters()) > 0 || len(raw) > 0 && in.GetContents() != nil {
			return nil
		}
		b = append(append(appendQuoted(append(b, ','), in.GetName()), ':'), value...)
	}
	text := len(r.GetOutputs()) == 0
	for _, out := range r.GetOutputs() {
		text = text || out.GetName() == "text_output"
		if len(out.GetParameters()) > 0 {
			return nil
		}
	}
	if !text {
		return nil
	}
	return append(b, '}')
}

func parameterJSON(p *inferencepb.InferParameter) ([]byte, bool) {
	switch v := p.GetParameterChoice().(type) {
	case *inferencepb.InferParameter_BoolParam:
		return strconv.AppendBool(nil, v.BoolParam), true
	case *inferencepb.InferParameter_Int64Param:
		return strconv.AppendInt(nil, v.Int64Param, 10), true
	case *inferencepb.InferParameter_Uint64Param:
		return strconv.AppendUint(nil, v.Uint64Param, 10), true
	case *inferencepb.InferParameter_DoubleParam:
		return number(v.DoubleParam), true
	case *inferencepb.InferParameter_StringParam:
		return appendQuoted(nil, v.StringParam), true
	}
	return nil, false
}

// input returns the request's nth input tensor.
func input(r *inferencepb.ModelInferRequest, n int) tensor {
	in := r.GetInputs()[n]
	t := tensor{datatype: in.GetDatatype(), shape: in.GetShape(), contents: in.GetContents(), isRaw: len(r.GetRawInputContents()) > 0}
	if t.isRaw {
		t.raw = r.GetRawInputContents()[n]
	}
	return t
}

// IsCancellation reports whether r asks TensorRT-LLM to cancel the request with the same id.
func IsCancellation(r *inferencepb.ModelInferRequest) bool {
	if raw := r.GetRawInputContents(); r.GetId() == "" || len(raw) > 0 && len(raw) != len(r.GetInputs()) {
		return false
	}
	for n, in := range r.GetInputs() {
		if in.GetName() == "stop" && in.GetDatatype() == "BOOL" {
			value, _ := input(r, n).json()
			return string(value) == "true"
		}
	}
	return false
}

// Streams reports whether the request may have several responses.
func (i *Inference) Streams() bool {
	r := i.session.request
	return r.streams || r.reason == ReasonBody || r.profile.Name != llmapi
}

// Wished reports whether the client asked for the final marker.
func (i *Inference) Wished() bool { return i.wantsMarker }

// Refusal returns why the response cannot be resumed; see [Session.Refusal].
func (i *Inference) Refusal() Reason { return i.session.Refusal() }

// Stopped reports whether a stop string spanned two pods' output; see
// [Session.Stopped].
func (i *Inference) Stopped() bool { return i.session.Stopped() }

// Done reports whether the pod has sent this request's final response; call Finish next. The
// gRPC stream may continue.
func (i *Inference) Done() bool { return i.final }

// Request returns the request for the first pod: the original, or a copy that also asks for
// token counts and the final marker. Only the marker signals the end of a response.
func (i *Inference) Request() *inferencepb.ModelInferRequest {
	if i.session.request.reason != "" && len(i.session.strip) == 0 {
		if i.wantsMarker {
			return i.in
		}
		r := shallow(i.in)
		r.Parameters[enableFinalMark] = parameterOf([]byte("true"))
		return r
	}
	return i.changed(i.session.request.first())
}

// Continue returns the request for the next pod; see [Session.Continue].
func (i *Inference) Continue(now time.Time) (*inferencepb.ModelInferRequest, error) {
	body, err := i.session.Continue(now)
	if err != nil {
		return nil, err
	}
	i.final = false
	return i.changed(body), nil
}

// changed returns a copy of the client's gRPC request, updated with the values that the session
// changed in body, the request's JSON form.
func (i *Inference) changed(body []byte) *inferencepb.ModelInferRequest {
	r := shallow(i.in)
	now, ok := parseObject(body)
	if !ok {
		return r // unreachable for JSON that this package built
	}
	was := i.session.request
	for _, m := range now.members {
		value := body[m.at:m.to]
		if m.name() == "parameters" || m.name() == "id" || bytes.Equal(value, was.top.value(m.name())) {
			continue
		}
		i.setInput(r, m.name(), value)
	}
	params, _ := parseObject(now.value("parameters"))
	for _, m := range params.members {
		if value := params.text[m.at:m.to]; !bytes.Equal(value, was.nested.value(m.name())) {
			r.Parameters[m.name()] = parameterOf(value)
		}
	}
	r.Parameters[enableFinalMark] = parameterOf([]byte("true"))
	if len(r.GetOutputs()) > 0 {
		for _, field := range i.session.strip {
			r.Outputs = append(r.Outputs, &inferencepb.ModelInferRequest_InferRequestedOutputTensor{Name: field})
		}
	}
	return r
}

// shallow copies a request deeply enough to modify its slices and maps.
func shallow(r *inferencepb.ModelInferRequest) *inferencepb.ModelInferRequest {
	c := &inferencepb.ModelInferRequest{
		ModelName: r.GetModelName(), ModelVersion: r.GetModelVersion(), Id: r.GetId(),
		Parameters:       make(map[string]*inferencepb.InferParameter, len(r.GetParameters())+1),
		Inputs:           append([]*inferencepb.ModelInferRequest_InferInputTensor(nil), r.GetInputs()...),
		Outputs:          append([]*inferencepb.ModelInferRequest_InferRequestedOutputTensor(nil), r.GetOutputs()...),
		RawInputContents: append([][]byte(nil), r.GetRawInputContents()...),
	}
	maps.Copy(c.Parameters, r.GetParameters())
	c.ProtoReflect().SetUnknown(r.ProtoReflect().GetUnknown())
	return c
}

func parameterOf(value []byte) *inferencepb.InferParameter {
	if text, ok := asString(value); ok {
		return &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_StringParam{StringParam: text}}
	}
	if n, ok := asCount(value); ok {
		return &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_Int64Param{Int64Param: int64(n)}}
	}
	return &inferencepb.InferParameter{ParameterChoice: &inferencepb.InferParameter_BoolParam{BoolParam: string(value) == "true"}}
}

// setInput sets the value of an input tensor, adding the tensor if it is missing.
func (i *Inference) setInput(r *inferencepb.ModelInferRequest, name string, value []byte) {
	prompt := i.in.GetInputs()
	at, shape := -1, []int64{1}
	for n, in := range prompt {
		if in.GetName() == name {
			at = n
		}
		if in.GetName() == i.session.request.dialect.prompt {
			shape = in.GetShape()
		}
	}
	t := tensor{datatype: "BOOL", isRaw: len(r.GetRawInputContents()) > 0}
	if at >= 0 {
		t, shape = input(i.in, at), i.in.GetInputs()[at].GetShape()
	}
	t, ok := t.pack(value)
	if !ok {
		return
	}
	in := &inferencepb.ModelInferRequest_InferInputTensor{Name: name, Datatype: t.datatype, Shape: shape, Contents: t.contents}
	switch {
	case at < 0:
		r.Inputs = append(r.Inputs, in)
		if t.isRaw {
			r.RawInputContents = append(r.RawInputContents, t.raw)
		}
	case t.isRaw:
		r.RawInputContents[at] = t.raw
	default:
		r.Inputs[at] = in
	}
}

// Response converts a pod's response to the client's: r itself if nothing changes, or nil to
// send nothing. An in-band error is returned as a *PodError along with r, or with nil if the
// client should get Terminal instead.
func (i *Inference) Response(r *inferencepb.ModelStreamInferResponse) (out *inferencepb.ModelStreamInferResponse, err error) {
	if r.GetErrorMessage() != "" {
		return r, NewPodError(r.GetErrorMessage())
	}
	s, in := i.session, r.GetInferResponse()
	mark := in.GetParameters()[finalMark].GetBoolParam()
	i.final = i.final || mark
	if s.request.reason != "" {
		s.meter.Tensors(in)
		i.marked = i.marked || mark
		if mark && len(in.GetOutputs()) == 0 && !i.wantsMarker {
			return nil, nil
		}
		if len(s.strip) > 0 && len(in.GetOutputs()) > 0 {
			r = &inferencepb.ModelStreamInferResponse{InferResponse: tensors.Counts(s.strip).HideInCall(in)}
		}
		return r, nil
	}
	if s.stopped || mark && len(in.GetOutputs()) == 0 {
		return nil, nil // Finish sends the marker
	}
	i.marked = i.marked || mark
	data, ok := outputs(in, s.request.dialect)
	if !ok {
		s.meter.Tensors(in)
		s.disable(ReasonEvent)
		return r, nil
	}
	s.final = mark
	if i.frame == nil {
		i.frame = in
	}
	event := sse.Append(nil, data)
	rewritten, err := s.Event(event)
	switch {
	case err != nil && rewritten == nil:
		return nil, err
	case err != nil, bytes.Equal(rewritten, event):
		return r, err
	}
	return &inferencepb.ModelStreamInferResponse{InferResponse: i.buildResponse(in, rewritten)}, nil
}

// outputs converts a response's known tensors to event JSON.
func outputs(r *inferencepb.ModelInferResponse, d *dialect) ([]byte, bool) {
	raw := r.GetRawOutputContents()
	if len(raw) > 0 && len(raw) != len(r.GetOutputs()) {
		return nil, false
	}
	b := []byte{'{'}
	for n, out := range r.GetOutputs() {
		switch out.GetName() {
		case d.text, d.finish, d.tokens, d.input:
		default:
			continue
		}
		value, ok := output(r, n).json()
		if !ok {
			return nil, false
		}
		if len(b) > 1 {
			b = append(b, ',')
		}
		b = append(append(appendQuoted(b, out.GetName()), ':'), value...)
	}
	return append(b, '}'), true
}

func output(r *inferencepb.ModelInferResponse, n int) tensor {
	out := r.GetOutputs()[n]
	t := tensor{datatype: out.GetDatatype(), shape: out.GetShape(), contents: out.GetContents(), isRaw: len(r.GetRawOutputContents()) > 0}
	if t.isRaw {
		t.raw = r.GetRawOutputContents()[n]
	}
	return t
}

// buildResponse returns a copy of r with the event's values, omitting known tensors that the event
// lacks.
func (i *Inference) buildResponse(r *inferencepb.ModelInferResponse, event []byte) *inferencepb.ModelInferResponse {
	d := i.session.request.dialect
	o, ok := parseObject(sse.Parse(event).Data)
	if !ok {
		return r // unreachable for JSON that this package built
	}
	c := &inferencepb.ModelInferResponse{ModelName: r.GetModelName(), ModelVersion: r.GetModelVersion(), Id: r.GetId(), Parameters: r.GetParameters()}
	c.ProtoReflect().SetUnknown(r.ProtoReflect().GetUnknown())
	for n, out := range r.GetOutputs() {
		t := output(r, n)
		switch name := out.GetName(); name {
		case d.text, d.finish, d.tokens, d.input:
			value := o.value(name)
			if value == nil {
				continue
			}
			if was, _ := t.json(); !bytes.Equal(was, value) {
				packed, ok := t.pack(value)
				if !ok {
					continue
				}
				t = packed
				out = &inferencepb.ModelInferResponse_InferOutputTensor{
					Name: name, Datatype: out.GetDatatype(), Shape: out.GetShape(), Parameters: out.GetParameters(), Contents: t.contents,
				}
			}
		}
		c.Outputs = append(c.Outputs, out)
		if t.isRaw {
			c.RawOutputContents = append(c.RawOutputContents, t.raw)
		}
	}
	return c
}

// Finish returns the final responses for the client; see [Session.Finish]. Call
// it after Done, Stopped, ErrComplete or the clean end of the pod's stream.
func (i *Inference) Finish() ([]*inferencepb.ModelStreamInferResponse, error) {
	s := i.session
	if s.request.reason == "" && s.finish == "" && !i.final {
		return nil, ErrCut // the requested final marker is missing
	}
	event, err := s.Finish()
	if err != nil {
		return nil, err
	}
	var list []*inferencepb.ModelStreamInferResponse
	if len(event) > 0 && i.frame != nil {
		list = append(list, &inferencepb.ModelStreamInferResponse{InferResponse: i.buildResponse(i.frame, event)})
	}
	if i.wantsMarker && !i.marked && s.request.reason == "" {
		i.marked = true
		list = append(list, &inferencepb.ModelStreamInferResponse{InferResponse: &inferencepb.ModelInferResponse{
			ModelName: i.in.GetModelName(), ModelVersion: i.frame.GetModelVersion(), Id: i.in.GetId(),
			Parameters: map[string]*inferencepb.InferParameter{finalMark: parameterOf([]byte("true"))},
		}})
	}
	return list, nil
}

// Terminal returns the error response for a request that cannot be resumed.
func (i *Inference) Terminal(cause string) *inferencepb.ModelStreamInferResponse {
	return i.Failed(cause + " (stream_interrupted, not resumable)")
}

// Failed returns the error response for a request that produced no output.
func (i *Inference) Failed(cause string) *inferencepb.ModelStreamInferResponse {
	return &inferencepb.ModelStreamInferResponse{
		ErrorMessage:  cause,
		InferResponse: &inferencepb.ModelInferResponse{ModelName: i.in.GetModelName(), Id: i.in.GetId()},
	}
}
