package conformance

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// stockModel is one of NVIDIA's configurations, as stock.py imitates it.
type stockModel struct {
	kind      string
	decoupled bool
}

func stockModels() (all []stockModel) {
	for _, kind := range []string{"ensemble", "bls", "llmapi", "vllm"} {
		all = append(all, stockModel{kind, false}, stockModel{kind, true})
	}
	return all
}

func (m stockModel) name() string {
	if m.decoupled {
		return m.kind + "_decoupled"
	}
	return m.kind
}

func (m stockModel) counts() bool  { return m.kind == "ensemble" || m.kind == "vllm" }
func (m stockModel) batches() bool { return m.kind == "ensemble" || m.kind == "bls" }

// inputs returns a request for stockTokens tokens. A whole response has the default, which includes the prompt.
func (m stockModel) inputs(prompt string, streams bool) map[string]any {
	switch m.kind {
	case "llmapi":
		in := map[string]any{"text_input": prompt, "streaming": streams, "sampling_param_max_tokens": stockTokens}
		if streams {
			in["sampling_param_exclude_input_from_output"] = true
		}
		return in
	case "vllm":
		return map[string]any{"text_input": prompt, "stream": streams, "sampling_parameters": fmt.Sprintf(`{"max_tokens":%d}`, stockTokens)}
	default:
		return map[string]any{"text_input": prompt, "stream": streams, "max_tokens": stockTokens}
	}
}

// message returns the inputs as a gRPC request.
func (m stockModel) message(inputs map[string]any) *pb.ModelInferRequest {
	q, shape := &pb.ModelInferRequest{ModelName: m.name(), Id: "1"}, []int64{1}
	if m.batches() {
		shape = []int64{1, 1}
	}
	for name, value := range inputs {
		var datatype string
		var raw []byte
		switch v := value.(type) {
		case string:
			datatype, raw = "BYTES", text(v)
		case int:
			datatype, raw = "INT32", binary.LittleEndian.AppendUint32(nil, uint32(v))
		case bool:
			datatype = "BOOL"
			raw, _ = binary.Append(nil, binary.LittleEndian, v)
		}
		q.Inputs, q.RawInputContents = append(q.Inputs, tensor(name, datatype, shape...)), append(q.RawInputContents, raw)
	}
	return q
}

// each formats every NAME:VALUE of a list.
func each(format, list string) string {
	var b strings.Builder
	for pair := range strings.FieldsSeq(list) {
		name, value, _ := strings.Cut(pair, ":")
		fmt.Fprintf(&b, format+"\n", name, value)
	}
	return b.String()
}

// stockConfigs returns each model's config.pbtxt. weights is the path of the ensembles' engine.
func stockConfigs(weights string) map[string]string {
	const (
		flags   = " stream:BOOL exclude_input_in_output:BOOL"
		asks    = " return_num_input_tokens:BOOL return_num_output_tokens:BOOL"
		counts  = " num_input_tokens:INT32 num_output_tokens:INT32"
		trtllm  = "max_tokens:INT32" + flags
		llmapi  = "streaming:BOOL sampling_param_max_tokens:INT32 sampling_param_exclude_input_from_output:BOOL return_finish_reason:BOOL"
		vllm    = "sampling_parameters:STRING return_finish_reason:BOOL" + flags + asks
		batched = "max_batch_size: 8\n"
	)
	tensors := func(inputs, outputs string) string {
		return each(`input { name: %q data_type: TYPE_%s dims: 1 }`, "text_input:STRING") +
			each(`input { name: %q data_type: TYPE_%s dims: 1 optional: true }`, inputs) +
			each(`output { name: %q data_type: TYPE_%s dims: 1 }`, "text_output:STRING "+outputs)
	}
	python := func(decoupled bool, parameters string) string {
		return each(`parameters { key: %q value { string_value: %q } }`, parameters) +
			fmt.Sprintf(`backend: "python" instance_group { kind: KIND_CPU } model_transaction_policy { decoupled: %t }`, decoupled)
	}
	all := map[string]string{"postprocessing": batched + tensors("", "") + python(false, "kind:echo")}
	for _, decoupled := range []bool{false, true} {
		name := func(kind string) string { return stockModel{kind, decoupled}.name() }
		all[name("engine")] = batched + tensors(trtllm+asks, counts) + python(decoupled, "kind:trtllm gpt_model_path:"+weights)
		all[name("bls")] = batched + tensors(trtllm, "") + python(decoupled, "kind:trtllm accumulate_tokens:true tensorrt_llm_model_name:"+name("engine"))
		all[name("llmapi")] = tensors(llmapi, "finish_reason:STRING") + python(decoupled, "kind:llmapi")
		all[name("vllm")] = tensors(vllm, "finish_reason:STRING"+counts) + python(decoupled, "kind:vllm")
		all[name("ensemble")] = batched + tensors(trtllm+asks, counts) + fmt.Sprintf(`platform: "ensemble" ensemble_scheduling {
			step { model_name: %q model_version: -1 %s %s output_map { key: "text_output" value: "tokens" } }
			step { model_name: "postprocessing" model_version: -1
				input_map { key: "text_input" value: "tokens" } output_map { key: "text_output" value: "text_output" } } }`,
			name("engine"), each(`input_map { key: %[1]q value: %[1]q }`, "text_input "+trtllm+asks), each(`output_map { key: %[1]q value: %[1]q }`, counts))
	}
	return all
}

// launchStock starts the nth real server with the stock models, and also returns its repository. The server has
// Triton's default ports, on a loopback address that depends on n and on this process.
func launchStock(t *testing.T, n int) (target, string) {
	t.Helper()
	root := t.TempDir()
	code, err := os.ReadFile("stock.py")
	must(t, err)
	for name, config := range stockConfigs("/engines/llama") {
		must(t, os.MkdirAll(filepath.Join(root, name, "1"), 0o755))
		must(t, os.WriteFile(filepath.Join(root, name, "1", "model.py"), code, 0o644))
		must(t, os.WriteFile(filepath.Join(root, name, "config.pbtxt"), []byte(config), 0o644))
	}
	host := fmt.Sprintf("127.254.%d.%d", os.Getpid()%256, n)
	return launchWith(t, listeners{host: host, http: "8000", grpc: "8001", metrics: "8002"}, 0, root, "*"), root
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
