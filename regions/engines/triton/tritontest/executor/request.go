package executor

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// defaultMaxTokens is vLLM's output limit for requests that set none.
const defaultMaxTokens = 16

// Request is a decoded text generation request.
type Request struct {
	ID           string
	Prompt       string
	PromptTokens int
	Stream       bool // a response per token
	MaxTokens    int
	Timeout      time.Duration // queue timeout; 0 means none
	Prepend      bool          // include the prompt in the output
	Stop         []string      // non-empty stop strings; the output ends before the first match
	FinishReason bool          // return_finish_reason
	NumInput     bool          // return_num_input_tokens
	NumOutput    bool          // return_num_output_tokens
	Outputs      []string      // requested outputs; empty means all

	promptMissing bool   // text_input is absent, as opposed to empty
	utf8Error     string // Python's error message if the prompt is not valid UTF-8
}

// LogID returns the prefix that Triton puts on error messages about this request.
func (q Request) LogID() string {
	if q.ID == "" {
		return "[request id: <id_unknown>] "
	}
	return "[request id: " + q.ID + "] "
}

// Text returns the output text for s. A non-streaming request with Prepend set gets the prompt
// in front.
func (q Request) Text(s Step) string {
	if q.Prepend && !q.Stream {
		return q.Prompt + s.Text
	}
	return s.Text
}

// Fields is a request as parsed by a frontend: single-element input tensors and parameters,
// encoded as JSON.
type Fields struct {
	ID     string
	Inputs map[string]json.RawMessage
	Params map[string]json.RawMessage
	// Tensors holds inputs with client-specified types and shapes. Fill validates them and adds
	// them to Inputs.
	Tensors []Input
	Outputs []string // names of the requested outputs
}

// Fill validates f against the model and builds a Request from the fields that the backends
// support. The values in f.Inputs must already have the model's types.
func Fill(f Fields, m Model) (Request, *Error) {
	q := Request{ID: f.ID, MaxTokens: defaultMaxTokens, Outputs: f.Outputs}
	if err := f.checkTensors(m); err != nil {
		return q, err
	}
	if err := checkRequired(f, m); err != nil {
		return q, err
	}
	if err := f.convertTensors(m); err != nil {
		return q, err
	}
	prompt, prompted := f.Inputs["text_input"]
	q.promptMissing = !prompted
	if !utf8.Valid(prompt) {
		q.utf8Error = utf8ErrorText(prompt, asString(prompt))
	}
	q.Prompt = asString(f.Inputs["text_input"])
	q.PromptTokens = CountTokens(q.Prompt)
	q.Stream = asBool(f.Inputs["stream"])
	exclude, given := f.Inputs["exclude_input_in_output"]
	q.Prepend = !asBool(exclude) && (given || !q.Stream)
	q.FinishReason = asBool(f.Inputs["return_finish_reason"])
	q.NumInput = asBool(f.Inputs["return_num_input_tokens"])
	q.NumOutput = asBool(f.Inputs["return_num_output_tokens"])
	limit, stop := f.Params["max_tokens"], f.Params["stop"]
	if raw, ok := f.Inputs["max_tokens"]; ok {
		limit = raw
	}
	if raw, ok := f.Inputs["stop_words"]; ok {
		stop = raw
	}
	if raw, ok := f.Inputs["sampling_parameters"]; ok {
		var sampling map[string]json.RawMessage
		if json.Unmarshal([]byte(asString(raw)), &sampling) == nil {
			limit, stop = sampling["max_tokens"], sampling["stop"]
		}
	}
	if n, err := strconv.ParseFloat(strings.Trim(string(limit), `"`), 64); err == nil && !math.IsNaN(n) {
		q.MaxTokens = int(min(max(n, 0), 1<<30))
	}
	q.Stop = Stops(stop)
	return q, nil
}

// QueueTimeout converts the timeout request parameter from microseconds. 0 means no timeout.
func QueueTimeout(us int64) time.Duration {
	return time.Duration(min(max(us, 0), time.Hour.Microseconds())) * time.Microsecond
}

// checkRequired reproduces Triton's check for required inputs. Triton only counts inputs, so a
// request with an optional input in place of a required one reaches the backend.
func checkRequired(f Fields, m Model) *Error {
	var got []string
	for name := range f.Inputs {
		got = append(got, "'"+name+"'")
	}
	for _, in := range f.Tensors {
		got = append(got, "'"+in.Name+"'")
	}
	sort.Strings(got)
	var missing []string
	required, inputs := 0, m.Inputs()
	for _, in := range inputs {
		if in.Optional {
			continue
		}
		required++
		if name := "'" + in.Name + "'"; !slices.Contains(got, name) {
			missing = append(missing, name)
		}
	}
	if len(got) >= required {
		return nil
	}
	return Invalid("%sexpected number of inputs between %d and %d but got %d inputs for model '%s'. Got input(s) [%s], "+
		"but missing required input(s) [%s]. Please provide all required input(s).", Request{ID: f.ID}.LogID(),
		required, len(inputs), len(got), m.Name, strings.Join(got, ","), strings.Join(missing, ","))
}

// utf8ErrorText returns Python's error message for a prompt that is not valid UTF-8. text is the
// decoded prompt, in which U+FFFD marks the first invalid byte.
func utf8ErrorText(raw json.RawMessage, text string) string {
	rest := raw
	for r, size := utf8.DecodeRune(rest); len(rest) > 1 && (r != utf8.RuneError || size > 1); r, size = utf8.DecodeRune(rest) {
		rest = rest[size:]
	}
	return fmt.Sprintf("Error generating stream: 'utf-8' codec can't decode byte 0x%x in position %d: invalid start byte",
		rest[0], strings.IndexRune(text, utf8.RuneError))
}

func asString(raw json.RawMessage) (s string) {
	_ = json.Unmarshal(raw, &s) // a missing or non-string value yields ""
	return s
}

func asBool(raw json.RawMessage) bool { return string(raw) == "true" }
