package resume

import (
	"slices"
	"strconv"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/jsontext"
)

// Parameter describes how a request parameter affects resumption. An unknown one prevents it with ReasonUnknown.
type Parameter struct {
	Name string
	// Profiles lists the profiles that have the parameter.
	Profiles []string
	// Reason is why the parameter prevents resumption, or empty if it does not.
	Reason Reason
	// Unless lists the JSON values with which the parameter allows resumption despite Reason.
	// Numbers match in any notation, including as strings.
	Unless []string
	// foldable means that a generate response can still be assembled from events,
	// although the parameter prevents resumption.
	foldable bool
	// list means that the value may be a list.
	list bool
}

var (
	all       = []string{vllm, trtllm, openai}
	generates = []string{vllm, trtllm}
	tritons   = []string{vllm, trtllm, llmapi}
	engines   = []string{vllm, openai}
)

var parameters = []Parameter{
	// Parameters that affect each token independently, or not at all.
	{Name: "id", Profiles: tritons},
	{Name: "model", Profiles: []string{openai}},
	{Name: "user", Profiles: []string{openai}},
	{Name: "priority", Profiles: []string{vllm, trtllm, llmapi, openai}},
	{Name: "timeout", Profiles: tritons},
	{Name: "triton_enable_empty_final_response", Profiles: tritons},
	{Name: "temperature", Profiles: all},
	{Name: "top_p", Profiles: all},
	{Name: "top_k", Profiles: all},
	{Name: "min_p", Profiles: engines},
	{Name: "ignore_eos", Profiles: engines},
	{Name: "cache_prompt", Profiles: []string{openai}},
	{Name: "cache_salt", Profiles: []string{openai}},
	{Name: "prompt_cache_key", Profiles: []string{openai}},
	{Name: "request_id", Profiles: []string{openai}},
	{Name: "stop_token_ids", Profiles: engines, list: true},
	{Name: "allowed_token_ids", Profiles: engines, list: true},
	{Name: "lora_path", Profiles: []string{openai}},
	{Name: "lora_name", Profiles: []string{vllm}},
	{Name: "end_id", Profiles: []string{trtllm}},
	{Name: "pad_id", Profiles: []string{trtllm}},
	{Name: "return_finish_reason", Profiles: []string{vllm, llmapi}},
	{Name: "return_num_input_tokens", Profiles: generates},
	{Name: "return_num_output_tokens", Profiles: generates},

	{Name: "stream", Profiles: all, Reason: ReasonUnary, Unless: []string{"true"}},
	{Name: "echo", Profiles: []string{openai}, Reason: ReasonEcho, Unless: []string{"false"}},
	{Name: "exclude_input_in_output", Profiles: generates, Reason: ReasonEcho, Unless: []string{"true"}},
	{Name: "include_stop_str_in_output", Profiles: engines, Reason: ReasonStops, Unless: []string{"false"}, foldable: true},

	{Name: "n", Profiles: engines, Reason: ReasonChoices, Unless: []string{"1"}},
	{Name: "best_of", Profiles: engines, Reason: ReasonChoices, Unless: []string{"1"}},
	{Name: "num_return_sequences", Profiles: []string{trtllm}, Reason: ReasonChoices, Unless: []string{"1"}},
	{Name: "use_beam_search", Profiles: engines, Reason: ReasonBeams, Unless: []string{"false"}},
	{Name: "beam_width", Profiles: []string{trtllm}, Reason: ReasonBeams, Unless: []string{"1"}},
	{Name: "length_penalty", Profiles: all, Reason: ReasonBeams, Unless: []string{"1"}},
	{Name: "early_stopping", Profiles: engines, Reason: ReasonBeams, Unless: []string{"false"}},

	{Name: "logprobs", Profiles: engines, Reason: ReasonScores},
	{Name: "return_token_ids", Profiles: []string{openai}, Reason: ReasonScores, Unless: []string{"false"}},
	{Name: "prompt_logprobs", Profiles: engines, Reason: ReasonScores},
	{Name: "return_logprobs", Profiles: []string{vllm}, Reason: ReasonScores, Unless: []string{"false"}},
	{Name: "return_cumulative_logprob", Profiles: []string{vllm, llmapi}, Reason: ReasonScores, Unless: []string{"false"}},
	{Name: "return_log_probs", Profiles: []string{trtllm}, Reason: ReasonScores, Unless: []string{"false"}},
	{Name: "return_context_logits", Profiles: []string{trtllm}, Reason: ReasonScores, Unless: []string{"false"}},
	{Name: "return_generation_logits", Profiles: []string{trtllm}, Reason: ReasonScores, Unless: []string{"false"}},
	{Name: "return_perf_metrics", Profiles: []string{trtllm}, Reason: ReasonScores, Unless: []string{"false"}},

	{Name: "presence_penalty", Profiles: all, Reason: ReasonPenalties, Unless: []string{"0"}, foldable: true},
	{Name: "frequency_penalty", Profiles: all, Reason: ReasonPenalties, Unless: []string{"0"}, foldable: true},
	{Name: "repetition_penalty", Profiles: all, Reason: ReasonPenalties, Unless: []string{"1"}, foldable: true},
	{Name: "seed", Profiles: all, Reason: ReasonSeed, foldable: true},
	{Name: "random_seed", Profiles: []string{trtllm}, Reason: ReasonSeed, foldable: true},
	{Name: "min_tokens", Profiles: all, Reason: ReasonMinimum, Unless: []string{"0"}, foldable: true},
	{Name: "min_length", Profiles: []string{trtllm}, Reason: ReasonMinimum, Unless: []string{"0"}, foldable: true},

	{Name: "guided_decoding", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "structured_outputs", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "response_format", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "guided_json", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "guided_regex", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "guided_choice", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "guided_grammar", Profiles: engines, Reason: ReasonStructured, foldable: true},
	{Name: "guided_decoding_guide_type", Profiles: []string{trtllm}, Reason: ReasonStructured, foldable: true},
	{Name: "guided_decoding_guide", Profiles: []string{trtllm}, Reason: ReasonStructured, foldable: true},
	{Name: "logits_processors", Profiles: engines, Reason: ReasonStructured, foldable: true},

	{Name: "logit_bias", Profiles: engines, Reason: ReasonBias, foldable: true},
	{Name: "bad_words", Profiles: all, Reason: ReasonBias, foldable: true},
	{Name: "embedding_bias_words", Profiles: []string{trtllm}, Reason: ReasonBias, foldable: true},
	{Name: "embedding_bias_weights", Profiles: []string{trtllm}, Reason: ReasonBias, foldable: true},

	{Name: "tools", Profiles: engines, Reason: ReasonTools},
	{Name: "tool_choice", Profiles: engines, Reason: ReasonTools},
	{Name: "messages", Profiles: []string{openai}, Reason: ReasonPrompt},
	{Name: "suffix", Profiles: []string{openai}, Reason: ReasonInsertion},
	{Name: "image", Profiles: []string{vllm}, Reason: ReasonMedia, foldable: true},
	{Name: "multi_modal_data", Profiles: []string{vllm}, Reason: ReasonMedia, foldable: true},
	{Name: "image_input", Profiles: []string{trtllm}, Reason: ReasonMedia},
	{Name: "image_bytes_input", Profiles: []string{trtllm}, Reason: ReasonMedia},
	{Name: "image_url_input", Profiles: []string{trtllm}, Reason: ReasonMedia},
	{Name: "video_bytes_input", Profiles: []string{trtllm}, Reason: ReasonMedia},
	{Name: "decoder_text_input", Profiles: []string{trtllm}, Reason: ReasonMedia},
	{Name: "prompt_embedding_table", Profiles: []string{trtllm}, Reason: ReasonMedia},

	{Name: "sequence_id", Profiles: generates, Reason: ReasonSequence},
	{Name: "sequence_start", Profiles: generates, Reason: ReasonSequence},
	{Name: "sequence_end", Profiles: generates, Reason: ReasonSequence},

	{Name: "truncate_prompt_tokens", Profiles: engines, Reason: ReasonTokens, foldable: true},
	{Name: "skip_special_tokens", Profiles: engines, Reason: ReasonTokens, Unless: []string{"true"}, foldable: true},
	{Name: "spaces_between_special_tokens", Profiles: engines, Reason: ReasonTokens, Unless: []string{"true"}, foldable: true},
	{Name: "detokenize", Profiles: engines, Reason: ReasonTokens, Unless: []string{"true"}},
	{Name: "add_special_tokens", Profiles: []string{openai}, Reason: ReasonTokens, Unless: []string{"true"}},

	{Name: "streaming", Profiles: []string{llmapi}, Reason: ReasonUnary, Unless: []string{"true"}},
	{Name: "return_stop_reason", Profiles: []string{llmapi}},
	{Name: "sampling_param_temperature", Profiles: []string{llmapi}},
	{Name: "sampling_param_top_k", Profiles: []string{llmapi}},
	{Name: "sampling_param_top_p", Profiles: []string{llmapi}},
	{Name: "sampling_param_exclude_input_from_output", Profiles: []string{llmapi}, Reason: ReasonEcho, Unless: []string{"true"}},
	{Name: "sampling_param_best_of", Profiles: []string{llmapi}, Reason: ReasonChoices, Unless: []string{"1"}},
	{Name: "sampling_param_frequency_penalty", Profiles: []string{llmapi}, Reason: ReasonPenalties, Unless: []string{"0"}},
	{Name: "sampling_param_presence_penalty", Profiles: []string{llmapi}, Reason: ReasonPenalties, Unless: []string{"0"}},
	{Name: "sampling_param_seed", Profiles: []string{llmapi}, Reason: ReasonSeed},
	{Name: "sampling_param_return_perf_metrics", Profiles: []string{llmapi}, Reason: ReasonScores, Unless: []string{"false"}},
}

func parameter(profile, name string) (Parameter, bool) {
	for _, p := range parameters {
		if p.Name == name && slices.Contains(p.Profiles, profile) {
			return p, true
		}
	}
	return Parameter{}, false
}

// isNeutral reports whether the value is equivalent to omitting the parameter. Numbers may be
// strings, as in the vLLM backend's own examples.
func (p Parameter) isNeutral(raw []byte) bool {
	if string(raw) == "null" || isEmptyCollection(raw) && p.Reason != ReasonStructured {
		return true
	}
	number, err := strconv.ParseFloat(strings.Trim(string(raw), `"`), 64)
	for _, v := range p.Unless {
		if v == string(raw) {
			return true
		}
		if want, bad := strconv.ParseFloat(v, 64); err == nil && bad == nil && want == number {
			return true
		}
	}
	return false
}

// isEmptyCollection reports whether a value is a list or an object without members. As a schema, an empty object is
// not neutral: it demands JSON.
func isEmptyCollection(raw []byte) bool {
	return (raw[0] == '[' || raw[0] == '{') && jsontext.SkipSpace(raw, 1) == len(raw)-1
}
