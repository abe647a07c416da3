package engine

import "testing"

func TestContext(t *testing.T) {
	for entry, want := range map[string]int64{
		`{"max_model_len":4096}`:                    4096,
		`{"context_window":4096}`:                   4096,
		`{"meta":{"n_ctx":512,"n_ctx_train":8192}}`: 512,
		`{"meta":{"n_ctx_train":8192}}`:             0,
		`{"meta":"text","max_model_len":-1}`:        0,
	} {
		if got := parseDetails([]byte(`{"data":[` + entry + `]}`))[0].Context(); got != want {
			t.Errorf("%s: got %d, want %d", entry, got, want)
		}
	}
}

func TestSaysTooLong(t *testing.T) {
	for text, want := range map[string]bool{
		"This model's maximum context length is 4096 tokens.":                            true,
		"The decoder prompt (length 9) is longer than the maximum model length of 8.":    true,
		"max_tokens=9000 cannot be greater than max_model_len=4096":                      true,
		"max_tokens must be at least 1, got -20.":                                        true,
		"Input length (9 tokens) exceeds the maximum allowed length (8 tokens).":         true,
		"request (931 tokens) exceeds the available context size (512 tokens), try more": true,
		"max_tokens must be at least 1, got 0.":                                          false,
		"temperature must be non-negative":                                               false,
		"context canceled":                                                               false,
	} {
		if got := SaysTooLong([]byte(text)); got != want {
			t.Errorf("%s: got %v", text, got)
		}
	}
}
