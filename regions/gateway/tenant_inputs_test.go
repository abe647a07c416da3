package gateway_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/regions/gateway"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

func TestSharedStateIsRefusedOnlyToSeveralTenants(t *testing.T) {
	const chat, generate, infer = "POST /v1/chat/completions", "POST /v2/models/v1/generate", "POST /v2/models/v1/infer"
	for _, c := range []struct{ request, fields, name string }{
		{chat, `"lora_request":{"lora_name":"a","lora_int_id":1}`, "lora_request"},
		{generate, `"lora_task_id":1`, "lora_task_id"},
		{generate, `"parameters":{"prompt_table_extra_id":[1]}`, "prompt_table_extra_id"},
		{generate, `"prompt_table_extra_ids":[` + strings.Repeat("1,", 500) + `0]`, "prompt_table_extra_ids"},
		{generate, `"return_perf_metrics":false,"return_perf_metrics":true`, "return_perf_metrics"},
		{generate, `"sampling_param_return_perf_metrics":true`, "sampling_param_return_perf_metrics"},
		{infer, `"inputs":[{"name":"input_ids"},{"data":[true],"name":"return_kv_cache_reuse_stats"}]`, "return_kv_cache_reuse_stats"},
		{infer, `"inputs":[{"n\u0061me":"multimodal_hashes"}]`, "multimodal_hashes"},
		{infer, `"inputs":[{"name":"context_phase_params` + strings.Repeat(`\u0000`, 500) + `"}]`, "context_phase_params"},
	} {
		body := `{"model":"v1",` + c.fields + `}`
		several := newEngines(t, gateway.Policy{}, keyring.Key{ID: "a"}, keyring.Key{ID: "b"})
		w := several.send("a", c.request, body)
		if text := w.Body.String(); w.Code != http.StatusForbidden || !strings.Contains(text, c.name) || !strings.Contains(text, "agent.allow_controls") {
			t.Errorf("%s: got %d %s", c.name, w.Code, text)
		}
		for _, e := range []*engines{
			newEngines(t, gateway.Policy{}, keyring.Key{ID: "a"}),
			newEngines(t, gateway.Policy{Controls: []string{c.name}}, keyring.Key{ID: "a"}, keyring.Key{ID: "b"}),
		} {
			if got := e.served("a", c.request, body); got != "v1" || !strings.HasSuffix(e.last, body) || !gateway.IsControl(c.name) {
				t.Errorf("%s with %d keys: got %s, forwarded %.100s", c.name, len(e.tokens), got, e.last)
			}
		}
	}
}

func TestSeveralTenantsCanSendOtherInputs(t *testing.T) {
	const generate, infer = "POST /v2/models/v1/generate", "POST /v2/models/v1/infer"
	e := newEngines(t, gateway.Policy{}, keyring.Key{ID: "a"}, keyring.Key{ID: "b"})
	for _, c := range []struct{ request, body, want string }{
		{generate, `{"return_perf_metrics":false,"lora_task_id":null,"lora_name":"sql"}`, "v1"},
		{infer, `{"inputs":[{"name":"text_input","data":["lora_task_id"]}],"outputs":[{"name":"context_phase_params"}]}`, "v1"},
		{infer, `{"n":1.` + strings.Repeat("0", 300) + `,"inputs":[{"name":"lora_task_id"}]}`, "400"},
	} {
		if got := e.served("a", c.request, c.body); got != c.want {
			t.Errorf("%.70s: got %s, want %s", c.body, got, c.want)
		}
	}
	if w := e.send("a", infer, "\x89PNG", proxy.JSONSizeHeader, "0"); w.Code != http.StatusOK {
		t.Errorf("a raw tensor got %d", w.Code)
	}
}
