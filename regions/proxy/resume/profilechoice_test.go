package resume

import (
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/modelconfig"
)

func modelConfig(inputs, rest string) string {
	list := func(names string) string {
		return `[{"name":"` + strings.ReplaceAll(names, " ", `"},{"name":"`) + `"}]`
	}
	return `{"input":` + list(inputs) + `,"output":` + list("text_output num_input_tokens num_output_tokens") + rest + `}`
}

func TestChooseProfile(t *testing.T) {
	const (
		decoupled = `,"model_transaction_policy":{"decoupled":true}`
		steps     = `,"ensemble_scheduling":{"step":[{"model_name":"tensorrt_llm"}]}`
		asks      = " return_finish_reason return_num_input_tokens return_num_output_tokens"
		trtllm    = "text_input max_tokens stream"
		vllm      = "text_input stream sampling_parameters exclude_input_in_output"
	)
	configs := map[core.ModelName]string{
		"tensorrt_llm": modelConfig("input_ids", decoupled+`,"backend":"tensorrtllm","parameters":{"exclude_input_in_output":{"string_value":"True"}}`),
		"ensemble":     modelConfig(trtllm+asks, steps),
		"old-ensemble": modelConfig(trtllm, steps),
		"bls":          modelConfig(trtllm, decoupled+`,"parameters":{"accumulate_tokens":{"string_value":"true"},"tensorrt_llm_model_name":{"string_value":"${name}"}}`),
		"llmapi":       modelConfig("text_input streaming sampling_param_max_tokens return_finish_reason", ""),
		"vllm":         modelConfig(vllm+asks, decoupled),
		"old-vllm":     modelConfig(vllm, decoupled),
		"custom":       modelConfig(trtllm, decoupled),
		"echo":         modelConfig("text_input", ""),
	}
	for _, c := range []struct{ configured, pods, want, traits string }{
		{"", "ensemble", "trtllm", "counted omits"},
		{"", "ensemble old-ensemble", "trtllm", "omits"},
		{"", "bls", "trtllm-cumulative", "omits"},
		{"", "llmapi", "trtllm-llmapi", "coupled"},
		{"", "vllm", "vllm", "counted"},
		{"", "vllm old-vllm", "vllm-uncounted", ""},
		{"", "vllm ensemble vllm", "", ""},
		{"", "custom", "", ""},
		{"", "tensorrt_llm", "", ""},
		{"vllm", "", "vllm", ""},
		{"openai", "vllm", "openai", ""},
		{"vllm-uncounted", "vllm", "vllm-uncounted", ""},
		{"trtllm-cumulative", "custom", "trtllm-cumulative", ""},
		{"vllm", "ensemble", "trtllm", "conflict counted omits"},
		{"vllm", "echo", "", "conflict"},
		{"trtllm", "bls", "trtllm-cumulative", "conflict omits"},
	} {
		var formats []modelconfig.Format
		for name := range strings.FieldsSeq(c.pods) {
			l, err := modelconfig.Resolve(core.ModelName(name), func(m core.ModelName) ([]byte, error) { return []byte(configs[m]), nil })
			if err != nil {
				t.Fatal(err)
			}
			formats = append(formats, l.Format)
		}
		has := func(trait string) bool { return strings.Contains(c.traits, trait) }
		configured, _ := NewProfile(c.configured)
		want, _ := NewProfile(c.want)
		want.Counted, want.Coupled, want.OmitsPrompt = has("counted"), has("coupled"), has("omits")
		if got, conflict := ChooseProfile(configured, formats); got != want || (conflict != "") != has("conflict") {
			t.Errorf("%+v: got %+v, %q", c, got, conflict)
		}
	}
}
