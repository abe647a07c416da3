// Package tensors counts the tokens of Triton's text models in requests and responses that are not streamed.
package tensors

import (
	"encoding/binary"
	"slices"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

const (
	textInput               = "text_input"
	inputCount, outputCount = "num_input_tokens", "num_output_tokens"
	askPrefix               = "return_"
)

// id is the index of a tensor in names.
type id int

const (
	promptID id = iota
	outputID
	inputCountID
	outputCountID
	askInputID
	askOutputID
	streamID
	excludeID
	streamInAPIID // of TensorRT-LLM's LLM API, like the next
	excludeInAPIID
)

var names = [...]string{
	promptID: textInput, outputID: "text_output", inputCountID: inputCount, outputCountID: outputCount,
	askInputID: askPrefix + inputCount, askOutputID: askPrefix + outputCount, streamID: "stream", excludeID: "exclude_input_in_output",
	streamInAPIID: "streaming", excludeInAPIID: "sampling_param_exclude_input_from_output",
}

// Values sums up those tensors of a message that this package reads. The zero value stands for a message that has none, or
// could not be read.
type Values struct {
	tensors [len(names)]summary
	prompts [][]byte // the texts of textInput, which may refer to the message's memory
}

// summary is what matters of a tensor's elements.
type summary struct {
	isPresent bool
	mayBeTrue bool // an element is something other than false
	elements  int
	textSize  int // the bytes of all texts
	sum       int // of the plausible counts
}

// tensor is a tensor that is being read into values.
type tensor struct {
	values *Values
	id     id
}

// begin returns the tensor with the given name, or false if this package does not read it.
func (v *Values) begin(name string) (tensor, bool) {
	at := slices.Index(names[:], name)
	if at >= 0 {
		v.tensors[at].isPresent = true
	}
	return tensor{v, id(at)}, at >= 0
}

// add counts an element, and returns the summary.
func (t tensor) add(mayBeTrue bool) *summary {
	s := &t.values.tensors[t.id]
	s.elements++
	s.mayBeTrue = s.mayBeTrue || mayBeTrue
	return s
}

func (t tensor) addText(text []byte) {
	if t.add(true).textSize += len(text); t.id == promptID && len(text) > 0 {
		t.values.prompts = append(t.values.prompts, text)
	}
}

func (t tensor) addNumber(n float64) {
	const implausible = 1 << 24
	if s := t.add(true); n > 0 && n < implausible {
		s.sum += int(n)
	}
}

// FromGenerate reads the body of a generate request.
func FromGenerate(body []byte) (v Values) {
	top := parseObject(body)
	nested := parseObject(top.get("parameters"))
	if nested.get("parameters") != nil {
		return Values{}
	}
	for _, name := range names {
		for _, level := range []object{top, nested} {
			if raw := level.get(name); raw != nil {
				t, _ := v.begin(name)
				t.addData(raw)
			}
		}
	}
	return v
}

// FromInfer reads the "inputs" or "outputs" of an infer body. jsonSize is the length of its JSON if binary data
// follows, and otherwise 0.
func FromInfer(body []byte, jsonSize int, member string) (v Values) {
	head, data := splitInfer(body, jsonSize)
	end := walkObject(head, 0, func(key []byte, at int) int {
		if string(key) == member {
			v = Values{} // as in Triton, the last of repeated members counts
			if end := v.readTensors(head, at, data); end >= 0 {
				return end
			}
			v = Values{}
		}
		return jsontext.SkipValue(head, at)
	})
	if jsontext.SkipSpace(head, end) != len(head) {
		return Values{}
	}
	return v
}

// readTensors reads the list of tensors at an offset, whose binary data is in data. It returns the offset after the list, or -1.
func (v *Values) readTensors(head []byte, at int, data []byte) int {
	return walkList(head, at, func(at int) int {
		members, end := nextTensor(head, at)
		size := members.binarySize()
		if end < 0 || size < 0 || size > len(data) {
			return -1
		}
		switch t, isRead := v.begin(string(unquote(members.name))); {
		case !isRead:
		case size > 0:
			t.addRaw(string(unquote(members.datatype)), data[:size])
		default:
			t.addData(members.data)
		}
		data = data[size:]
		return end
	})
}

// FromCall reads a gRPC request.
func FromCall(r *inferencepb.ModelInferRequest) (v Values) {
	raw := r.GetRawInputContents()
	for n, in := range r.GetInputs() {
		t, isRead := v.begin(in.GetName())
		if !isRead {
			continue
		}
		if n < len(raw) {
			t.addRaw(in.GetDatatype(), raw[n])
		}
		for _, text := range in.GetContents().GetBytesContents() {
			t.addText(text)
		}
		for _, flag := range in.GetContents().GetBoolContents() {
			t.add(flag)
		}
	}
	return v
}

// addRaw adds the elements of raw contents, as far as they are valid.
func (t tensor) addRaw(datatype string, raw []byte) {
	const word = 4
	switch datatype {
	case "BOOL":
		for _, flag := range raw {
			t.add(flag != 0)
		}
	case "INT32", "UINT32":
		for ; len(raw) >= word; raw = raw[word:] {
			t.addNumber(float64(binary.LittleEndian.Uint32(raw)))
		}
	case "BYTES":
		for len(raw) >= word {
			end := word + uint64(binary.LittleEndian.Uint32(raw))
			if end > uint64(len(raw)) {
				break
			}
			t.addText(raw[word:end])
			raw = raw[end:]
		}
	}
}

// isEmpty reports whether the message has none of the tensors, or could not be read.
func (v Values) isEmpty() bool {
	return !slices.ContainsFunc(v.tensors[:], func(s summary) bool { return s.isPresent })
}

// Output returns the bytes of a response's text, and the token counts that it reports.
func (v Values) Output() (size, input, output int) {
	return v.tensors[outputID].textSize, v.tensors[inputCountID].sum, v.tensors[outputCountID].sum
}
