package config

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/podsfile"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

func TestEngineSettings(t *testing.T) {
	const pod = `{type: static, pods: [{name: p, openai: "10.0.0.1:80"}, {name: q, openai: "10.0.0.2:80", metrics: "10.0.0.2:80"}]}`
	for _, tt := range []struct{ setting, source, problem string }{
		{"", pod, ""},
		{"", "{type: dns, name: a., openai_port: 8000}", ""},
		{"", "{type: kubernetes, name: a, openai_port: 9000, metrics_port: 9000}", ""},
		{"", `{type: static, pods: [{name: p, openai: "10.0.0.1:80", grpc: "10.0.0.1:80"}]}`, "is also the grpc address"},
		{"", strings.ReplaceAll(pod, ".2:", ".1:"), "pods[1].openai"},
		{`models: [{name: "org/m:8b"}, {name: sql, base: "org/m:8b"}]`, pod, ""},
		{`models: [{name: a/b}, {name: "a:b"}]`, pod, `DNS label "a-b"`},
		{`models: [{name: "*"}]`, pod, "not a valid model name"},
		{"models: [{name: a, base: a}]", pod, "is an adapter"},
		{"models: [{name: m}, {name: a, base: m, slots: 2}]", pod, "settings of its base"},
		{"models: [{name: m, worker_slots: -1}]", pod, "worker_slots"},
		{"", "{type: kubernetes, inference_pool: llama-3.1, metrics_port: 9090}", ""},
		{"", "{type: kubernetes, inference_pool: ns/llama}", "not a valid InferencePool name"},
		{"", "{type: kubernetes, inference_pool: a, name: a}", "together with inference_pool"},
		{"", "{type: kubernetes, inference_pool: a, port_names: {http: web}}", "ports have no names"},
		{"", "{type: dns, name: a., inference_pool: a}", "no effect with type dns"},
		{"", "{type: kubernetes, name: a, engine: vLLM, path: /llm/v1, serve_as: ensemble=llama}", ""},
		{"", "{type: kubernetes, name: a, http_port: 1}\n    - {type: kubernetes, name: a, http_port: 2}", ""},
		{"", "{type: kubernetes, name: a}\n    - {type: kubernetes, name: a}", "already watched"},
		{"", "{type: dns, name: a., engine: tgi}", "must be one of triton, vllm"},
		{"", "{type: dns, name: a., path: /a/../b}", ".path"},
		{"", "{type: dns, name: a., serve_as: a=}", ".serve_as"},
		{"", "{type: dns, name: a., models: [ensemble], serve_as: llama}", "not among the source's models"},
		{"models: [{name: sql, base: llama}]", pod, ""},
		{"only_models: [a]\n  models: [{name: b}]", pod, `"b" is not in agent.only_models`},
		{"only_models: [a]\n  expected_models: [b]", pod, `"b" is not in agent.only_models`},
		{"expected_models: [a]", pod, ""},
		{"expected_models: [a b]", pod, "not a valid model name"},
		{"extra_paths: [score]", pod, "agent.extra_paths[0]"},
		{"upstream: {header: X-Key}", pod, "without credential_file"},
		{"upstream: {header: Host, credential_file: k}", pod, "agent.upstream.header"},
		{"upstream: {tls: {ca_file: ca}}", pod, "without enabled"},
		{"upstream: {tls: {enabled: true, cert_file: c}}", pod, "tls.key_file"},
		{"upstream: {tls: {enabled: true, ports: [https]}}", pod, "ports[0]"},
	} {
		text := strings.Replace(regional, "models: [{name: llama, slots: 4}, {name: mistral}]", tt.setting, 1) + "    - " + tt.source
		cfg, err := Parse("rhumb.yaml", []byte(text), Source{SkipFiles: true})
		if err == nil {
			err = cfg.Agent.setSources(new(agent.Options))
		}
		if (err == nil) != (tt.problem == "") || err != nil && !strings.Contains(err.Error(), tt.problem) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestStatedSettingsReachThePods(t *testing.T) {
	cfg, err := Parse("rhumb.yaml", []byte(`agent: {listen: [":8400"], expected_models: [llama], discovery: [{type: static, engine: vllm, path: /llm, serve_as: a=llama,
  pods: [{name: p, http: "10.0.0.1:80"}, {name: q, http: "http://10.0.0.2/own#engine=sglang&serve_as=qwen"}]}]}`), Source{SkipFiles: true})
	if err != nil {
		t.Fatal(err)
	}
	o, err := cfg.AgentOptions(time.Time{})
	if err != nil || len(o.Models) != 1 || o.Models[0].Name != "llama" {
		t.Fatalf("got the models %v, %v", o.Models, err)
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	var got []string
	err = o.Sources[0].Run(ctx, func(pods []core.Pod) {
		for _, p := range pods {
			got = append(got, fmt.Sprintf("%s %s %s=%s %s", p.Engine, p.Path, p.OwnName, p.ServeAs, p.Models[0].Name))
		}
		stop()
	})
	if err != nil || strings.Join(got, ", ") != "vllm /llm a=llama *, sglang /own =qwen *" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestOnePortPodsInAFile(t *testing.T) {
	pods, err := podsfile.Rules{}.Decode("pods.yaml", []byte(`pods: [{name: p, openai: "10.0.0.1:80"}, {name: q, openai: "10.0.0.2:80"}]`))
	if err != nil || len(pods) != 2 {
		t.Errorf("got %v, %v", pods, err)
	}
}

func TestUpstreamFiles(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	for text, want := range map[string]string{"k\n": "k", "": "", "a\nb": "", "a\x00b": ""} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if o, err := (Upstream{CredentialFile: file}).options(); o.Credential != want || (err == nil) != (want != "") {
			t.Errorf("%q: got %q, %v", text, o.Credential, err)
		}
	}
	if _, err := (Upstream{TLS: UpstreamTLS{Enabled: true, CAFile: file}}).options(); err == nil {
		t.Error("a CA file without certificates was accepted")
	}
}
