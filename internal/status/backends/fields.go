package backends

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

var fieldName = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-zA-Z]\w{0,39}$`) })

// IsFieldName reports whether name looks like that of a request's field, and so is safe to show and to send.
func IsFieldName(name string) bool { return fieldName().MatchString(name) }

// ShapesResponse reports whether a client that sends a field relies on it for the form of the response.
func ShapesResponse(name string) bool {
	return strings.HasPrefix(name, "guided_") || slices.Contains([]string{
		"model", "messages", "prompt", "input", "suffix", "stream", "stream_options", "n", "stop", "echo", "logprobs", "top_logprobs",
		"tools", "tool_choice", "parallel_tool_calls", "functions", "function_call", "modalities", "audio", "dimensions", "encoding_format",
		"response_format", "structured_outputs", "json_schema", "grammar", "regex", "ebnf", "continue_final_message",
	}, name)
}

// LimitsOutput reports whether a field bounds the tokens of a response.
func LimitsOutput(name string) bool { return name == "max_tokens" || name == "max_completion_tokens" }

// samples holds the JSON values that probes give to common fields. Any other field is sent as null.
var samples = map[string]string{
	"max_tokens": MaxOutput, "max_completion_tokens": MaxOutput, "n": "1", "seed": "1", "stop": `["."]`, "user": `"rhumb"`,
	"temperature": "0.5", "top_p": "0.9", "top_k": "20", "min_p": "0.1", "logprobs": "true", "logit_bias": `{"1":1}`,
	"frequency_penalty": "0.1", "presence_penalty": "0.1", "repetition_penalty": "1.1", "reasoning_effort": `"low"`,
	"chat_template_kwargs": `{"enable_thinking":false}`, "response_format": `{"type":"json_object"}`,
	"stream_options": `{"include_usage":true}`, "tool_choice": `"auto"`, "parallel_tool_calls": "false",
	"tools": `[{"type":"function","function":{"name":"f","description":"","parameters":{"type":"object","properties":{}}}}]`,
}

// IsCommon reports whether probes have a value for a field.
func IsCommon(name string) bool { return samples[name] != "" }
