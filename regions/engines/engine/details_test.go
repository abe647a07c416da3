package engine

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/models/listing"
)

func TestDetails(t *testing.T) {
	for name, tt := range map[string]struct{ entry, want string }{
		"recorded from vLLM 0.35": {
			`{"id":"smol","object":"model","created":1798301087,"owned_by":"vllm","root":"/models/smol","parent":null,"max_model_len":4096,` +
				`"permission":[{"id":"modelperm-a0bb8e5e78645187","object":"model_permission","created":1798301087,"allow_create_engine":false}]}`,
			`{"root":"/models/smol","max_model_len":4096}`,
		},
		"adapter":          {`{"id":"sql","root":"/adapters/sql","parent":"smol","max_model_len":null}`, `{"root":"/adapters/sql","parent":"smol"}`},
		"llama.cpp":        {`{"id":"smol","meta":{"n_ctx_train":8192}}`, `{"meta":{"n_ctx_train":8192}}`},
		"unexpected types": {`{"id":"smol","max_model_len":"4k","meta":null,"root":"r"}`, `{"root":"r"}`},
		"large meta":       {`{"id":"smol","meta":"` + strings.Repeat("x", listing.MaxMeta) + `"}`, `{}`},
	} {
		list, err := ParseModels([]byte(`{"data":[null,` + tt.entry + `]}`))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got, err := json.Marshal(list.Models[0].Details); string(got) != tt.want {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, tt.want)
		}
	}
}

func TestMergeKeepsTheSmallerContext(t *testing.T) {
	a, b := listing.Details{Root: "r", MaxModelLen: 8192}, listing.Details{MaxModelLen: 4096, ContextWindow: 2048}
	want := listing.Details{Root: "r", MaxModelLen: 4096, ContextWindow: 2048}
	if a.Merge(b) != want || b.Merge(a) != want {
		t.Errorf("got %+v and %+v, want %+v", a.Merge(b), b.Merge(a), want)
	}
}
