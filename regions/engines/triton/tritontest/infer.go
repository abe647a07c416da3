package tritontest

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"compress/zlib"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/socket"
)

// headerLength is the request and response header that gives the length of the JSON preceding
// the binary tensors.
const headerLength = "Inference-Header-Content-Length"

// serveInfer serves the infer endpoint. Like Triton, it accepts only coupled
// models, which send one response per request.
func (p *process) serveInfer(w http.ResponseWriter, r *http.Request, name, version string) {
	if !allowed(w, r, plainType, http.MethodPost) {
		return
	}
	eng, err := p.core.Lookup(name, version)
	if err == nil && !eng.Model().Coupled {
		err = executor.Unsupported("HTTP end point doesn't support models with decoupled transaction policy")
	}
	if err != nil {
		replyError(w, plainType, err)
		return
	}
	body, err := inflate(readBody(r), r.Header.Get("Content-Encoding"))
	if err != nil {
		w.Header().Set("Accept-Encoding", "gzip, deflate")
		replyError(w, plainType, err)
		return
	}
	d := inferDecoder{model: eng.Model()}
	q, err := d.decode(body, r.Header.Get(headerLength))
	if err != nil {
		contentType := jsonType
		if d.untyped || err.Late {
			contentType = plainType
		}
		replyError(w, contentType, err)
		return
	}
	a := &inferResponder{w: w, binary: d.binary, allBinary: d.allBinary, encoding: responseEncoding(r.Header.Get("Accept-Encoding"))}
	p.run(lifetimeOf(r.Context()), socket.Of(r.Context()), eng, q, a)
}

// inflate decompresses body, up to maxInput+1 bytes.
func inflate(body []byte, encoding string) ([]byte, *executor.Error) {
	if !slices.Contains([]string{"", "identity", "gzip", "deflate"}, encoding) {
		return nil, executor.Unsupported("Unsupported compression type")
	}
	source, err := peek.Decode(bytes.NewReader(body), encoding)
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(source, maxInput+1))
	}
	if err != nil {
		return nil, executor.Internal("Failed to decompress the request: %v", err)
	}
	return body, nil
}

// responseEncoding returns the first supported encoding in an Accept-Encoding header.
func responseEncoding(accepts string) string {
	for _, one := range strings.Split(accepts, ",") {
		if one = strings.TrimSpace(one); one == "gzip" || one == "deflate" {
			return one
		}
	}
	return ""
}

// inferDecoder decodes the body of an infer request: a JSON object, followed by
// any binary tensors.
type inferDecoder struct {
	model     Model
	rest      []byte          // binary tensors not yet read
	binary    map[string]bool // binary_data parameter of each requested output
	allBinary bool            // binary_data_output parameter of the request
	untyped   bool            // decoding failed before Triton would set Content-Type
}

func (d *inferDecoder) decode(body []byte, header string) (executor.Request, *executor.Error) {
	if len(body) > maxInput {
		return executor.Request{}, tooLarge(len(body))
	}
	size := len(body)
	if header != "" {
		n, err := strconv.Atoi(header)
		d.untyped = err != nil || n < 0 || n > len(body)
		switch {
		case err != nil:
			return executor.Request{}, executor.Invalid("Unable to parse %s, got: %s", headerLength, header)
		case d.untyped:
			return executor.Request{}, executor.Invalid("inference header size should be in range (0, %d), got: %s", len(body), header)
		}
		size = n
	}
	if size == 0 {
		return executor.Request{}, executor.Invalid("%sRaw request must only have 1 input (found 1) to be deduced but got %d inputs in '%s' model configuration",
			executor.Request{}.LogID(), len(d.model.Inputs()), d.model.Name)
	}
	d.rest = body[size:]
	if err := checkJSON(body[:size]); err != nil {
		return executor.Request{}, err
	}
	doc := object(body[:size])
	f, err := d.fields(doc)
	if err != nil {
		return executor.Request{}, err
	}
	q, err := executor.Fill(f.Fields, d.model)
	if us, parseErr := strconv.ParseInt(string(f.Params["timeout"]), 10, 64); parseErr == nil {
		q.Timeout = executor.QueueTimeout(us)
	}
	q.Stream = false // a coupled model answers once
	return q, err
}

func (d *inferDecoder) fields(doc map[string]json.RawMessage) (fields, *executor.Error) {
	f := newFields()
	if raw, ok := doc["id"]; ok {
		if f.ID = asString(raw); raw[0] != '"' {
			return f, executor.Internal("Unable to parse 'id': attempt to access JSON non-string as string")
		}
	}
	if err := d.params(&f, doc["parameters"]); err != nil {
		return f, err
	}
	inputs, err := list(doc, "inputs")
	if err != nil {
		return f, err
	}
	for _, raw := range inputs {
		in, err := d.input(raw)
		if err == nil {
			err = f.AddInput(in)
		}
		if err != nil {
			return f, err
		}
	}
	if _, ok := doc["outputs"]; !ok {
		return f, nil
	}
	outputs, err := list(doc, "outputs")
	if err != nil {
		return f, err
	}
	d.binary = make(map[string]bool)
	for _, raw := range outputs {
		o := object(raw)
		if err := requireMember(o, "name", '"', "string"); err != nil {
			return f, err
		}
		params := object(o["parameters"])
		name := asString(o["name"])
		f.Outputs = append(f.Outputs, name)
		d.binary[name] = asBool(params["binary_data"])
	}
	return f, nil
}

// params reads the parameters of the request.
func (d *inferDecoder) params(f *fields, raw json.RawMessage) *executor.Error {
	if raw == nil {
		return nil
	}
	all, err := members(raw)
	if err != nil {
		return executor.Internal("failed to get request params.: %s", err.Text)
	}
	for _, kv := range all {
		switch {
		case kv.name == "binary_data_output":
			d.allBinary = asBool(kv.raw)
		case strings.ContainsRune("{[n", rune(kv.raw[0])):
			return executor.Invalid("parameter '%s' has invalid type. It should be either 'int', 'bool', or 'string'.", kv.name)
		default:
			f.Params[kv.name] = kv.raw
		}
	}
	return nil
}

// object decodes a JSON object. It returns nil for any other value.
func object(raw json.RawMessage) (out map[string]json.RawMessage) {
	_ = json.Unmarshal(raw, &out)
	return out
}

// list reads a member that must be an array.
func list(doc map[string]json.RawMessage, name string) ([]json.RawMessage, *executor.Error) {
	if err := requireMember(doc, name, '[', "array"); err != nil {
		return nil, err
	}
	var out []json.RawMessage
	_ = json.Unmarshal(doc[name], &out) // requireMember has verified that it is an array
	return out, nil
}

// requireMember checks that doc has the named member and that its value starts with first, which
// identifies the JSON type.
func requireMember(doc map[string]json.RawMessage, name string, first byte, kind string) *executor.Error {
	raw, ok := doc[name]
	switch {
	case !ok:
		return executor.Internal("Unable to parse '%s': attempt to access non-existing object member '%s'", name, name)
	case raw[0] != first:
		return executor.Internal("Unable to parse '%s': attempt to access JSON non-%s as %s", name, kind, kind)
	}
	return nil
}

// input reads one input tensor.
func (d *inferDecoder) input(raw json.RawMessage) (executor.Input, *executor.Error) {
	doc := object(raw)
	params := object(doc["parameters"])
	size, isBinary := params["binary_data_size"]
	_, hasData := doc["data"]
	if hasData == isBinary {
		return executor.Input{}, executor.Invalid("Input must set only one of the following fields: 'data', 'binary_data_size' in 'parameters', "+
			"'shared_memory_region' in 'parameters'. But %s", map[bool]string{false: "no field is set", true: "got more than one"}[hasData])
	}
	err := cmp.Or(
		requireMember(doc, "name", '"', "string"),
		requireMember(doc, "datatype", '"', "string"),
		requireMember(doc, "shape", '[', "array"),
	)
	if err != nil {
		return executor.Input{}, err
	}
	in := executor.Input{Name: asString(doc["name"]), Datatype: asString(doc["datatype"])}
	if json.Unmarshal(doc["shape"], &in.Shape) != nil {
		return executor.Input{}, executor.Internal("Unable to parse 'shape': attempt to access JSON non-unsigned-integer as unsigned-integer")
	}
	if !datatypes[in.Datatype] {
		return executor.Input{}, executor.Invalid("invalid datatype for input %s", in.Name)
	}
	if isBinary {
		return d.binaryData(in, size)
	}
	return jsonData(in, doc)
}

// datatypes lists the input data types that the simulated models use.
var datatypes = map[string]bool{"BOOL": true, "INT32": true, "FP32": true, "BYTES": true}

// jsonData reads the elements of an input from its JSON.
func jsonData(in executor.Input, doc map[string]json.RawMessage) (executor.Input, *executor.Error) {
	data, err := list(doc, "data")
	if err != nil {
		return in, err
	}
	for len(data) == 1 && data[0][0] == '[' { // data may be flat or nested
		_ = json.Unmarshal(data[0], &data)
	}
	in.Elements = len(data)
	for _, one := range data {
		if in.Value, err = scalar(member{in.Name, one}, executor.Tensor{Datatype: in.Datatype}); err != nil {
			return in, err
		}
	}
	return in, nil
}

// binaryData reads an input's elements from the binary section after the JSON.
func (d *inferDecoder) binaryData(in executor.Input, raw json.RawMessage) (executor.Input, *executor.Error) {
	size, err := strconv.Atoi(string(raw))
	if err != nil || size < 0 {
		return in, executor.Internal("Unable to parse 'binary_data_size': attempt to access JSON non-unsigned-integer as unsigned-integer")
	}
	if size > len(d.rest) {
		return in, executor.Invalid("unexpected size for input '%s', expecting %d additional bytes for model '%s'", in.Name, size-len(d.rest), d.model.Name)
	}
	in.Raw, d.rest = d.rest[:size], d.rest[size:]
	return in, nil
}

// inferResponder writes the single response of infer.
type inferResponder struct {
	w         http.ResponseWriter
	binary    map[string]bool // whether each requested output is binary
	allBinary bool            // applies if the request names no outputs
	encoding  string
	body      []byte
	json      int // length of the JSON part of body; 0 if there is no binary part
}

func (a *inferResponder) Events() bool { return false }

// Send encodes the response as an ensemble does: outputs in reverse order, and the sequence
// parameters repeated once per output.
func (a *inferResponder) Send(m Model, q executor.Request, s executor.Step) error {
	b := []byte{'{'}
	if q.ID != "" {
		b = append(appendJSON(append(b, `"id":`...), q.ID), ',')
	}
	b = appendJSON(append(b, `"model_name":`...), m.Name)
	shown := q.Shown(m, s)
	sequence := strings.Repeat(`"sequence_id":0,"sequence_start":false,"sequence_end":false,`, len(shown))
	b = fmt.Appendf(b, `,"model_version":"%d","parameters":{%s},"outputs":[`, m.Version, strings.TrimSuffix(sequence, ","))
	var tail []byte
	for _, o := range slices.Backward(shown) {
		b = fmt.Appendf(b, `{"name":"%s","datatype":"%s","shape":[%d],`, o.Name, o.Datatype, o.Shape)
		if a.binary[o.Name] || a.binary == nil && a.allBinary {
			data := executor.BinaryOutput(o)
			tail = append(tail, data...)
			b = fmt.Appendf(b, `"parameters":{"binary_data_size":%d}},`, len(data))
			continue
		}
		b = append(append(append(b, `"data":[`...), elements(o)...), "]},"...)
	}
	a.body = append(bytes.TrimSuffix(b, []byte{','}), "]}"...)
	if tail != nil {
		a.json = len(a.body)
		a.body = append(a.body, tail...)
	}
	return nil
}

// elements returns an output's elements as comma-separated JSON values.
func elements(o executor.Output) []byte {
	switch o.Datatype {
	case "BYTES":
		return appendJSON(nil, o.Text)
	case "UINT32":
		return strconv.AppendUint(nil, uint64(o.Count), 10)
	}
	return []byte(strings.TrimSuffix(strings.Repeat("0.0,", o.Shape), ","))
}

// Finish writes the response. As in Triton, backend errors get the default content type,
// text/plain.
func (a *inferResponder) Finish(err *executor.Error) End {
	if err != nil {
		contentType := plainType
		if err.Early {
			contentType = jsonType
		}
		replyError(a.w, contentType, err)
		return Failed
	}
	contentType := jsonType
	if a.json > 0 {
		contentType = "application/octet-stream"
		a.w.Header().Set(headerLength, strconv.Itoa(a.json))
	}
	reply(a.w, http.StatusOK, contentType, string(a.deflated()))
	return Completed
}

func (a *inferResponder) deflated() []byte {
	if a.encoding == "" {
		return a.body
	}
	a.w.Header().Set("Content-Encoding", a.encoding)
	var out bytes.Buffer
	var z io.WriteCloser = gzip.NewWriter(&out)
	if a.encoding == "deflate" {
		z = zlib.NewWriter(&out)
	}
	_, _ = z.Write(a.body) // writes to a bytes.Buffer cannot fail
	_ = z.Close()
	return out.Bytes()
}
