package resume

import (
	"fmt"
	"strings"
)

// Profile describes a backend's request and event format. With the zero Profile, streams are
// relayed but not resumed.
type Profile struct {
	// Name is vllm, trtllm, trtllm-llmapi or openai.
	Name string
	// Cumulative means that each event has all the text so far, as with accumulate_tokens in
	// tensorrt_llm_bls.
	Cumulative bool
	// Uncounted means that token counts must not be requested: an older vLLM backend treats those
	// inputs as sampling parameters. Its streams cannot be resumed once they have text.
	Uncounted bool
	// Counted means that the model is known to report token counts. They are then requested even if resumption does
	// not need them.
	Counted bool
	// Coupled means that the model cannot stream.
	Coupled bool
	// OmitsPrompt means that a whole response does not begin with the prompt by default.
	OmitsPrompt bool

	dialect *dialect
}

// profiles lists the profiles by the names that NewProfile accepts.
var profiles = []struct {
	name string
	Profile
}{
	{vllm, Profile{Name: vllm, dialect: &dialects[0]}},
	{vllm + "-uncounted", Profile{Name: vllm, Uncounted: true, dialect: &dialects[0]}},
	{trtllm, Profile{Name: trtllm, dialect: &dialects[1]}},
	{trtllm + "-cumulative", Profile{Name: trtllm, Cumulative: true, dialect: &dialects[1]}},
	{openai, Profile{Name: openai, dialect: &dialects[2]}},
	{llmapi, Profile{Name: llmapi, Cumulative: true, dialect: &dialects[4]}},
}

// Names returns the profile names: vllm and trtllm, each with a variant, for Triton's vLLM
// backend and TensorRT-LLM ensemble; openai for OpenAI-compatible servers; and trtllm-llmapi
// for TensorRT-LLM's LLM API.
func Names() (names []string) {
	for _, p := range profiles {
		names = append(names, p.name)
	}
	return names
}

// NewProfile returns the named profile. Its error lists the valid names.
func NewProfile(name string) (Profile, error) {
	for _, p := range profiles {
		if p.name == name {
			return p.Profile, nil
		}
	}
	return Profile{}, fmt.Errorf("unknown resume profile %q; use one of %s", name, strings.Join(Names(), ", "))
}

// OpenAI returns the profile of /v1/completions, for any backend.
func OpenAI() Profile { return Profile{Name: openai, dialect: &dialects[2]} }

// Chat returns the profile of /v1/chat/completions.
func Chat() Profile { return Profile{Name: openai, dialect: &dialects[3]} }

// Messages returns the profile of /v1/messages.
func Messages() Profile { return Profile{Name: openai, dialect: &dialects[5]} }

// Responses returns the profile of /v1/responses.
func Responses() Profile { return Profile{Name: openai, dialect: &dialects[6]} }

// CancelsByRequest reports whether the backend lets a client cancel a request by sending another.
// See [IsCancellation].
func (p Profile) CancelsByRequest() bool { return p.Name == trtllm || p.Name == llmapi }

const (
	llmapi = "trtllm-llmapi"
	vllm   = "vllm"
	trtllm = "trtllm"
	openai = "openai"
)

// dialect holds a backend's field names. An empty name means that the field does not exist.
type dialect struct {
	// These are the names of fields in a request.
	prompt          string
	limit           string // token limit
	stream          string // flag that asks for a stream
	echoes          bool   // the answer may include the prompt unless exclude is set
	stops           string // stop strings
	kept            bool   // the output includes the stop string
	exclude         string // flag that omits the prompt from the output
	nested          string // object whose keys act like top-level ones
	sampling        string // JSON string that holds limit and stops
	hasReturnInputs bool   // resumption needs the return_* inputs
	folds           bool   // a generate response can be assembled from events
	// These are the names of fields in a response event.
	text, finish, tokens, input string
	unfinished                  string // value of finish before the last event
	// choices means that text and finish are in the only element of "choices".
	choices bool
	// chat means that the prompt is a list of messages and the text is in a delta.
	chat bool
	// stepwise means that the backend sends one event per token.
	stepwise bool
	// blocks is set for an API whose stream consists of blocks. The names of event fields are then unused.
	blocks blockAPI
}

// probed reports whether events lack token counts, so that probes must measure the output.
func (d *dialect) probed() bool { return d != nil && (d.choices || d.blocks != nil) }

// converses reports whether the prompt is a conversation, which a template renders.
func (d *dialect) converses() bool { return d.chat || d.blocks != nil }

// An input named "return_" plus a field name asks the backend to include that field in events.
const returnPrefix = "return_"

// dialects holds the field names of vllm, trtllm, completions, chat,
// trtllm-llmapi, Messages and Responses, in that order.
var dialects = [...]dialect{
	{
		prompt: "text_input", limit: "max_tokens", stream: "stream", stops: "stop", exclude: "exclude_input_in_output",
		nested: "parameters", sampling: "sampling_parameters", hasReturnInputs: true, folds: true,
		text: "text_output", finish: "finish_reason", tokens: "num_output_tokens", input: "num_input_tokens", unfinished: "None",
	},
	{
		prompt: "text_input", limit: "max_tokens", stops: "stop_words", kept: true, exclude: "exclude_input_in_output",
		nested: "parameters", stream: "stream", text: "text_output", tokens: "num_output_tokens", input: "num_input_tokens", stepwise: true,
	},
	{
		prompt: "prompt", limit: "max_tokens", stream: "stream", stops: "stop",
		text: "text", finish: "finish_reason", choices: true,
	},
	{
		prompt: "messages", limit: "max_tokens", stream: "stream", stops: "stop",
		text: "content", finish: "finish_reason", choices: true, chat: true,
	},
	{
		prompt: "text_input", limit: "sampling_param_max_tokens", stream: "streaming", stops: "sampling_param_stop",
		exclude: "sampling_param_exclude_input_from_output", echoes: true, nested: "parameters", hasReturnInputs: true,
		text: "text_output", finish: "finish_reason", unfinished: "None", stepwise: true,
	},
	{prompt: "messages", limit: "max_tokens", stream: "stream", stops: "stop_sequences", blocks: messagesAPI{}},
	{prompt: "input", limit: "max_output_tokens", stream: "stream", stops: "stop", blocks: responsesAPI{}},
}
