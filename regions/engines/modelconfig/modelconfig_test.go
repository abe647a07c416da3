package modelconfig

import (
	"errors"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
)

var repository = map[core.ModelName]string{
	"unbatched": `{"max_batch_size":64,"instance_group":[{"count":2}]}`,
	"dynamic":   `{"max_batch_size":8,"dynamic_batching":{},"instance_group":[{"count":2,"gpus":[0,1]},{"count":1},{"count":9,"passive":true}]}`,
	"direct":    `{"max_batch_size":4,"sequence_batching":{},"instance_group":[{"count":2}]}`,
	"oldest":    `{"max_batch_size":4,"sequence_batching":{"oldest":{"max_candidate_sequences":12}},"instance_group":[{"count":1}]}`,
	"decoupled": `{"model_transaction_policy":{"decoupled":true},"instance_group":[{"count":1}]}`,
	"llm":       `{"backend":"tensorrtllm","max_batch_size":64,"dynamic_batching":{},"instance_group":[{"count":1}]}`,
	"huge":      `{"max_batch_size":2147483647,"dynamic_batching":{},"instance_group":[{"count":2147483647}]}`,
	"pipeline":  `{"ensemble_scheduling":{"step":[{"model_name":"direct"},{"model_name":"dynamic"}]}}`,
	"nested":    `{"ensemble_scheduling":{"step":[{"model_name":"llm"},{"model_name":"pipeline"},{"model_name":"nested"}]}}`,
	"bls":       `{"backend":"python","parameters":{"callee":{"string_value":"llm"}},"instance_group":[{"count":1}]}`,
	"wrapper":   `{"backend":"python","input":[{"name":"text_input"}],"output":[{"name":"text_output"}]}`,
	"torn":      `{"ensemble_scheduling":{"step":[{"model_name":"absent"}]}}`,
}

func fetch(name core.ModelName) ([]byte, error) {
	if text, ok := repository[name]; ok {
		return []byte(text), nil
	}
	return nil, errors.New("no such model")
}

func TestResolve(t *testing.T) {
	type summary struct {
		batch        int
		engine       core.ModelName
		sequences    bool
		ofOne, ofTwo core.ModelName // the LLM engine that it calls
	}
	for name, want := range map[core.ModelName]summary{
		"unbatched": {2, "unbatched", false, "", ""},
		"dynamic":   {40, "dynamic", false, "", ""},
		"direct":    {8, "direct", true, "", ""},
		"oldest":    {12, "oldest", true, "", ""},
		"decoupled": {0, "decoupled", false, "", ""},
		"llm":       {0, "llm", false, "llm", "llm"},
		"huge":      {maxBatch, "huge", false, "", ""},
		"pipeline":  {40, "dynamic", true, "", ""},
		"nested":    {0, "llm", true, "llm", "llm"},
		"bls":       {1, "bls", false, "llm", "llm"},
		"wrapper":   {0, "wrapper", false, "llm", ""},
	} {
		l, err := Resolve(name, fetch)
		engines := []core.ModelName{"llm", "draft"}
		if got := (summary{l.Batch, l.Engine, l.Sequences, l.Calls(engines[:1]), l.Calls(engines)}); got != want || err != nil {
			t.Errorf("%s: got %+v and %v, want %+v", name, got, err, want)
		}
	}
	if l, err := Resolve("torn", fetch); err == nil {
		t.Errorf("an ensemble with an unreadable step has the layout %+v", l)
	}
}

func FuzzResolve(f *testing.F) {
	for _, text := range repository {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		l, _ := Resolve("m", func(core.ModelName) ([]byte, error) { return text, nil })
		if l.Batch < 0 || l.Batch > maxBatch || len(l.Steps) > maxSteps {
			t.Errorf("%+v", l)
		}
	})
}

func TestOwnQueue(t *testing.T) {
	for batcher, want := range map[string]bool{
		`null`: false,
		`{"priority_levels":0,"default_queue_policy":{"timeout_action":"REJECT","default_timeout_microseconds":0}}`: false,
		`{"priority_levels":"0"}`:                                        false,
		`{"priority_levels":2}`:                                          true,
		`{"priority_levels":"18446744073709551615"}`:                     true,
		`{"default_queue_policy":{"default_timeout_microseconds":1000}}`: true,
		`{"default_queue_policy":{"allow_timeout_override":true}}`:       true,
		`{"default_queue_policy":{"max_queue_size":4}}`:                  true,
	} {
		l, err := Resolve("m", func(core.ModelName) ([]byte, error) { return []byte(`{"dynamic_batching":` + batcher + `}`), nil })
		if l.OwnQueue != want || err != nil {
			t.Errorf("%s: %t, %v", batcher, l.OwnQueue, err)
		}
	}
}

func TestQueueLimitOfTensorRTLLMIsNotTritons(t *testing.T) {
	for backend, want := range map[string]bool{"tensorrtllm": false, "onnxruntime": true} {
		got, err := Resolve("m", func(core.ModelName) ([]byte, error) {
			return []byte(`{"backend":"` + backend + `","dynamic_batching":{"default_queue_policy":{"max_queue_size":4}}}`), nil
		})
		if err != nil || got.OwnQueue != want {
			t.Errorf("%s: got %+v, %v", backend, got, err)
		}
	}
}
