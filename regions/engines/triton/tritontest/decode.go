package tritontest

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest/executor"
)

// maxInput is the largest JSON body, 64 MiB, as set by Triton's
// --http-max-input-size.
const maxInput = 64 << 20

// fields adds JSON decoding methods to executor.Fields.
type fields struct{ executor.Fields }

func newFields() fields {
	return fields{executor.Fields{Inputs: make(map[string]json.RawMessage), Params: make(map[string]json.RawMessage)}}
}

// decodeGenerate parses the body of generate and generate_stream as Triton does. A key at the top
// level or in "parameters" becomes a tensor if it names a model input, and a request parameter
// otherwise.
func decodeGenerate(body []byte, m Model) (executor.Request, *executor.Error) {
	if len(body) > maxInput {
		return executor.Request{}, tooLarge(len(body))
	}
	if err := checkJSON(body); err != nil {
		return executor.Request{}, err
	}
	all, err := members(body)
	if err != nil {
		return executor.Request{}, err
	}
	f := newFields()
	for _, kv := range all {
		if kv.name != "id" {
			continue
		}
		if f.ID = asString(kv.raw); kv.raw[0] != '"' {
			return executor.Request{}, executor.Internal("Unable to parse 'id': attempt to access JSON non-string as string")
		}
	}
	if err := f.add(all, m, true); err != nil {
		return executor.Request{}, err
	}
	return executor.Fill(f.Fields, m)
}

// member is a key-value pair of a JSON object.
type member struct {
	name string
	raw  json.RawMessage
}

func tooLarge(size int) *executor.Error {
	return executor.Invalid("request JSON size of %d bytes exceeds the maximum allowed input size of %d bytes. "+
		"Use --http-max-input-size to increase the limit.", size, maxInput)
}

// checkJSON returns rapidjson's error message unless body is exactly one JSON value.
func checkJSON(body []byte) *executor.Error {
	err := json.Unmarshal(body, new(json.RawMessage))
	if err == nil {
		return nil
	}
	var syntax *json.SyntaxError
	if len(bytes.TrimLeft(body, " \t\r\n")) == 0 || !errors.As(err, &syntax) {
		return syntaxError("The document is empty.", int64(len(body)))
	}
	at := max(syntax.Offset-1, 0)
	if strings.Contains(syntax.Error(), "after top-level value") {
		return syntaxError("The document root must not be followed by other values.", at)
	}
	return syntaxError("Invalid value.", at)
}

// members returns the members of a JSON object in document order. The input must be valid JSON.
func members(valid []byte) ([]member, *executor.Error) {
	dec := json.NewDecoder(bytes.NewReader(valid))
	if open, err := dec.Token(); err != nil || open != json.Delim('{') {
		return nil, executor.Internal("attempt to get members for non-object")
	}
	var out []member
	for dec.More() {
		key, _ := dec.Token() // neither call fails on valid JSON
		var raw json.RawMessage
		_ = dec.Decode(&raw)
		name, _ := key.(string) // JSON keys are always strings
		out = append(out, member{name, raw})
	}
	return out, nil
}

// syntaxError returns Triton's error for malformed JSON, which has code
// INTERNAL and so status 500.
func syntaxError(what string, at int64) *executor.Error {
	return executor.Internal("failed to parse the request JSON buffer: %s at %d", what, at)
}

// add sorts the members into inputs and parameters.
func (f *fields) add(all []member, m Model, top bool) *executor.Error {
	for _, kv := range all {
		in, isInput := m.Input(kv.name)
		switch {
		case top && kv.name == "parameters":
			nested, err := members(kv.raw)
			if err != nil {
				return executor.Internal("Expected JSON object for keyword: 'parameters': attempt to access JSON non-object as object")
			}
			if err := f.add(nested, m, false); err != nil {
				return &executor.Error{Status: err.Status, Text: "Converting keyword: 'parameters': " + err.Text}
			}
		case isInput:
			if _, twice := f.Inputs[kv.name]; twice {
				return executor.Invalid("%sinput '%s' already exists in request", executor.Request{ID: f.ID}.LogID(), kv.name)
			}
			value, err := scalar(kv, in)
			if err != nil {
				return err
			}
			f.Inputs[kv.name] = value
		default:
			if len(kv.raw) == 0 || strings.ContainsRune("{[n", rune(kv.raw[0])) {
				return executor.Invalid("parameter '%s' has invalid type. It should be either 'int', 'bool', or 'string'.", kv.name)
			}
			if _, twice := f.Params[kv.name]; !twice {
				f.Params[kv.name] = kv.raw // the first occurrence wins
			}
		}
	}
	return nil
}

// scalar unwraps single-element arrays and checks that the value has the input's type.
func scalar(kv member, in executor.Tensor) (json.RawMessage, *executor.Error) {
	raw := kv.raw
	for raw[0] == '[' {
		var list []json.RawMessage
		if json.Unmarshal(raw, &list) != nil || len(list) != 1 {
			return nil, executor.Invalid("The schema can not convert input '%s' to tensor with proper shape", kv.name)
		}
		raw = list[0]
	}
	wrong := func(want string) (json.RawMessage, *executor.Error) {
		return nil, executor.Internal("Unable to parse 'data': attempt to access JSON non-%s as %s", want, want)
	}
	switch in.Datatype {
	case "BYTES":
		if raw[0] != '"' {
			return nil, executor.Internal("Unable to parse JSON bytes array: attempt to access JSON non-string as string")
		}
	case "BOOL":
		if raw[0] != 't' && raw[0] != 'f' {
			return wrong("boolean")
		}
	case "INT32":
		if _, err := strconv.ParseInt(string(raw), 10, 32); err != nil {
			return wrong("signed-integer")
		}
	default:
		if raw[0] != '-' && (raw[0] < '0' || raw[0] > '9') {
			return nil, executor.Internal("Unable to parse 'data': attempt to access JSON non-number as double")
		}
	}
	return raw, nil
}

func asString(raw json.RawMessage) (s string) {
	_ = json.Unmarshal(raw, &s) // scalar checked the type; a missing value yields ""
	return s
}

func asBool(raw json.RawMessage) bool { return string(raw) == "true" }
