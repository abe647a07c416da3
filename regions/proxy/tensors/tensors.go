// Package tensors counts the tokens of Triton's text models in requests and responses that are not streamed.
package tensors

import (
	"encoding/binary"
	"slices"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// The tensors that this package reads.
const (
	textInput, textOutput     = "text_input", "text_output"
	inputCount, outputCount   = "num_input_tokens", "num_output_tokens"
	askPrefix                 = "return_"
	stream, exclude           = "stream", "exclude_input_in_output"
	streamInAPI, excludeInAPI = "streaming", "sampling_param_exclude_input_from_output" // of TensorRT-LLM's LLM API
)

var names = []string{
	textInput, textOutput, inputCount, outputCount, askPrefix + inputCount, askPrefix + outputCount, stream, exclude, streamInAPI, excludeInAPI,
}

// Values holds the elements of a message's tensors by name: strings, booleans and float64s. It is nil for a message that
// could not be read.
type Values map[string][]any

// FromGenerate reads the body of a generate request.
func FromGenerate(body []byte) Values {
	top := parseObject(body)
	nested := parseObject(top.get("parameters"))
	if top == nil || nested.get("parameters") != nil {
		return nil
	}
	v := Values{}
	for _, name := range names {
		for _, level := range []object{top, nested} {
			if raw := level.get(name); raw != nil {
				v[name] = appendData(v[name], raw)
			}
		}
	}
	return v
}

// FromInfer reads the "inputs" or "outputs" of an infer body. jsonSize is the length of its JSON if binary data
// follows, and otherwise 0.
func FromInfer(body []byte, jsonSize int, member string) Values {
	head, rest := splitInfer(body, jsonSize)
	v := Values{}
	for _, t := range parseObjects(parseObject(head).get(member)) {
		size := binarySize(t)
		if size < 0 || size > len(rest) {
			return nil
		}
		switch name := t.text("name"); {
		case !slices.Contains(names, name):
		case size > 0:
			v[name] = append(v[name], unpack(t.text("datatype"), rest[:size])...)
		default:
			v[name] = appendData(v[name], t.get("data"))
		}
		rest = rest[size:]
	}
	return v
}

// FromCall reads a gRPC request.
func FromCall(r *inferencepb.ModelInferRequest) Values {
	v, raw := Values{}, r.GetRawInputContents()
	for n, in := range r.GetInputs() {
		name := in.GetName()
		if !slices.Contains(names, name) {
			continue
		}
		if n < len(raw) {
			v[name] = append(v[name], unpack(in.GetDatatype(), raw[n])...)
		}
		for _, text := range in.GetContents().GetBytesContents() {
			v[name] = append(v[name], string(text))
		}
		for _, flag := range in.GetContents().GetBoolContents() {
			v[name] = append(v[name], flag)
		}
	}
	return v
}

// unpack returns the elements of raw contents, as far as they are valid.
func unpack(datatype string, raw []byte) (list []any) {
	const word = 4
	switch datatype {
	case "BOOL":
		for _, flag := range raw {
			list = append(list, flag != 0)
		}
	case "INT32", "UINT32":
		for ; len(raw) >= word; raw = raw[word:] {
			list = append(list, float64(binary.LittleEndian.Uint32(raw)))
		}
	case "BYTES":
		for len(raw) >= word {
			end := word + uint64(binary.LittleEndian.Uint32(raw))
			if end > uint64(len(raw)) {
				break
			}
			list, raw = append(list, string(raw[word:end])), raw[end:]
		}
	}
	return list
}

// Output returns the bytes of a response's text, and the token counts that it reports.
func (v Values) Output() (size, input, output int) {
	for _, element := range v[textOutput] {
		text, _ := element.(string)
		size += len(text)
	}
	return size, v.sum(inputCount), v.sum(outputCount)
}

func (v Values) sum(name string) (total int) {
	const implausible = 1 << 24
	for _, element := range v[name] {
		if n, _ := element.(float64); n > 0 && n < implausible {
			total += int(n)
		}
	}
	return total
}
