package modelconfig

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Family is a stock interface for generating text. Its values are the names of the matching profiles.
type Family string

// The families. TRTLLM is TensorRT-LLM's ensemble and its BLS model.
const (
	VLLM   Family = "vllm"
	TRTLLM Family = "trtllm"
	LLMAPI Family = "trtllm-llmapi"
)

// Repetition says what text the events of a stream carry. The zero value means that the configuration does not show it.
type Repetition uint8

// The kinds of events.
const (
	NewText Repetition = iota + 1
	AllText
)

// Format describes the requests and responses of a model. The zero value says nothing.
type Format struct {
	// Family is empty if the model is not recognized.
	Family Family
	Events Repetition
	// Described means that the configuration lists the model's inputs. TakesText and TakesStream mean that they
	// include text_input and stream.
	Described, TakesText, TakesStream bool
	// Decoupled means that the model or one of its steps can stream.
	Decoupled bool
	// Counts means that the model reports its tokens on request.
	Counts bool
	// OmitsPrompt means that a whole response does not begin with the prompt, unless the request asks for that.
	OmitsPrompt bool
	// HidesWeights means that the weights are named only in a file that no API shows.
	HidesWeights bool
}

// formatOf returns the format of a model. inner holds the configurations of the models that it uses.
func formatOf(model *config, inner []*config) Format {
	f := Format{
		Described: len(model.Input) > 0, TakesText: model.takes("text_input"), TakesStream: model.takes("stream"),
		Decoupled: model.Transactions.Decoupled,
		Counts: model.takes("return_num_input_tokens", "return_num_output_tokens") &&
			model.returns("num_input_tokens", "num_output_tokens"),
	}
	isEnsemble, hasState := len(model.Ensemble.Step) > 0, model.Sequence != nil
	usesTensorRTLLM := model.takes("stop_words", "bad_words")
	for _, c := range inner {
		hasState = hasState || c.Sequence != nil
		if isEnsemble && c.Transactions.Decoupled {
			f.Decoupled = true
		}
		if c.isTensorRTLLM() {
			usesTensorRTLLM, f.OmitsPrompt = true, c.enables("exclude_input_in_output")
		}
	}
	switch {
	case !f.TakesText, !model.returns("text_output"), hasState:
	case model.takes("streaming", "sampling_param_max_tokens", "return_finish_reason"):
		f.Family, f.Events, f.HidesWeights = LLMAPI, AllText, model.parameter("model") == ""
	case usesTensorRTLLM && model.takes("stream", "max_tokens"):
		f.Family, f.Events = TRTLLM, model.repetition()
	case !isEnsemble && model.takes("stream", "sampling_parameters", "exclude_input_in_output"):
		// An ensemble is left alone, because its later steps may need the whole text.
		f.Family, f.Events = VLLM, NewText
		f.Counts = f.Counts && model.takes("return_finish_reason")
	}
	return f
}

func (c *config) repetition() Repetition {
	const name = "accumulate_tokens"
	switch _, has := c.Parameters[name]; {
	case c.enables(name):
		return AllText
	case has, len(c.Ensemble.Step) > 0:
		return NewText
	default:
		return 0
	}
}

// callee returns the engine that TensorRT-LLM's BLS model calls, or "" for any other model.
func (c *config) callee() core.ModelName {
	const name = "tensorrt_llm_model_name"
	if _, has := c.Parameters[name]; !has {
		return ""
	}
	return core.ModelName(cmp.Or(c.parameter(name), "tensorrt_llm"))
}

// parameter returns a parameter's value, or "" if it is missing or is a placeholder of NVIDIA's templates.
func (c *config) parameter(name string) string {
	if value := string(c.Parameters[name].Value); !strings.HasPrefix(value, "${") {
		return value
	}
	return ""
}

func (c *config) enables(name string) bool {
	return slices.Contains([]string{"true", "t", "yes", "1"}, strings.ToLower(c.parameter(name)))
}

func (c *config) takes(names ...string) bool   { return hasAll(c.Input, names) }
func (c *config) returns(names ...string) bool { return hasAll(c.Output, names) }

func hasAll(list []tensor, names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(list, tensor{name}) })
}
