package tensors

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
)

// These functions take and return the body of an infer request or response with its jsonSize; see [FromInfer].

// AskInfer returns a request that asks for the counts. body must be the one that lacks them.
func (c Counts) AskInfer(body []byte, jsonSize int) ([]byte, int) {
	head, data := splitInfer(body, jsonSize)
	shape := []byte("[1]")
	for _, raw := range splitList(parseObject(head).get("inputs")) {
		if in, _ := nextTensor(raw, 0); string(unquote(in.name)) == textInput && in.shape != nil {
			shape = in.shape
		}
	}
	for _, name := range c {
		head = editList(head, "inputs", func(list [][]byte) [][]byte {
			return append(list, fmt.Appendf(nil, `{"name":%q,"datatype":"BOOL","shape":%s,"data":[true]}`, askPrefix+name, shape))
		})
		head = editList(head, "outputs", func(list [][]byte) [][]byte { return append(list, fmt.Appendf(nil, `{"name":%q}`, name)) })
	}
	return slices.Concat(head, data), len(head)
}

// noSequence is the parameters that an ensemble's response repeats for each of its outputs.
const noSequence = `"sequence_id":0,"sequence_start":false,"sequence_end":false`

// HideInInfer returns a response without the counts, or unchanged if it is incomplete.
func (c Counts) HideInInfer(body []byte, jsonSize int) ([]byte, int) {
	if FromInfer(body, jsonSize, "outputs").isEmpty() {
		return body, jsonSize
	}
	head, data := splitInfer(body, jsonSize)
	var keptData []byte
	var hidden int
	head = editList(head, "outputs", func(list [][]byte) (kept [][]byte) {
		for _, raw := range list {
			out, _ := nextTensor(raw, 0)
			size := min(max(0, out.binarySize()), len(data))
			if !slices.Contains(c, string(unquote(out.name))) {
				kept, keptData = append(kept, raw), append(keptData, data[:size]...)
			}
			data = data[size:]
		}
		hidden = len(list) - len(kept)
		return kept
	})
	for range hidden {
		head = bytes.Replace(head, []byte(noSequence+","+noSequence), []byte(noSequence), 1)
	}
	return slices.Concat(head, keptData, data), len(head)
}

func splitInfer(body []byte, jsonSize int) (head, data []byte) {
	if jsonSize <= 0 || jsonSize > len(body) {
		return body, nil
	}
	return body[:jsonSize], body[jsonSize:]
}

// editList replaces the elements of a JSON object's list, unless it is missing or empty. All other bytes stay.
func editList(text []byte, member string, edit func([][]byte) [][]byte) []byte {
	d := json.NewDecoder(bytes.NewReader(text))
	_, _ = d.Token() // the opening brace
	for d.More() {
		var raw json.RawMessage
		key, err := d.Token()
		if err != nil || d.Decode(&raw) != nil {
			break
		}
		if key != member {
			continue
		}
		list := splitList(raw)
		if end := int(d.InputOffset()); list != nil {
			return slices.Concat(text[:end-len(raw)], []byte("["), bytes.Join(edit(list), []byte(",")), []byte("]"), text[end:])
		}
	}
	return text
}
