package inventory

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/roster"
	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	httpPort   = netip.MustParseAddrPort("192.0.2.1:8000")
	grpcPort   = netip.MustParseAddrPort("192.0.2.1:8001")
	openaiPort = netip.MustParseAddrPort("192.0.2.1:9000")
)

// routes maps paths to "STATUS BODY". A server with nil routes hangs.
type routes map[string]string

// anyPath is the route for the paths that have none of their own.
const anyPath = "*"

// network is a set of in-memory servers.
type network map[netip.AddrPort]routes

func (n network) dial(_ context.Context, _, addr string) (net.Conn, error) {
	paths, ok := n[netip.MustParseAddrPort(addr)]
	if !ok {
		return nil, syscall.ECONNREFUSED
	}
	client, server := net.Pipe()
	go func() {
		defer func() { _ = server.Close() }()
		r, err := http.ReadRequest(bufio.NewReader(server))
		switch {
		case err != nil || paths == nil:
			_, _ = io.Copy(io.Discard, server)
		case r.Method == "PRI":
			_, _ = server.Write([]byte{3: 4, 8: 0})
		case paths[r.URL.Path] == "" && paths[anyPath] == "":
			_, _ = io.WriteString(server, "HTTP/1.1 404 \r\n\r\n")
		default:
			status, body, _ := strings.Cut(cmp.Or(paths[r.URL.Path], paths[anyPath]), " ")
			_, _ = fmt.Fprintf(server, "HTTP/1.1 %s \r\n\r\n%s", status, body)
		}
	}()
	return client, nil
}

// fixture is an inventory of one inspected pod.
type fixture struct {
	*Inventory
	logs     strings.Builder
	requests int // on the pod
}

func inspected(t *testing.T, n network, pod core.Pod) *fixture {
	f := &fixture{}
	f.Inventory = New(n.dial, func(core.PodID) int { return f.requests }, Access{}, Timeouts{400 * time.Millisecond, 2 * time.Second}, slog.New(slog.NewTextHandler(&f.logs, nil)))
	pod.ID, pod.Models = "p", []core.PodModel{{Name: core.AnyModel}}
	f.SetPods([]core.Pod{pod})
	f.round(t)
	return f
}

func (f *fixture) pod() *core.Pod { return &f.Catalog(nil, nil, &Catalog{}).Pods[0] }

// round checks the pod as if it were configured with the model m, and inspects it if that is due.
func (f *fixture) round(t *testing.T) (observed core.ObservationKind) {
	pod := *f.pod()
	pod.Models = []core.PodModel{{Name: "m"}}
	f.Check(t.Context(), pod, func(_ core.ModelName, got core.ObservationKind) { observed = got })
	f.Inspect(t.Context(), pod.ID)
	return observed
}

func (f *fixture) wantProbe(t *testing.T, when string, want core.ObservationKind) {
	t.Helper()
	f.entries[0].checked = time.Time{}
	if got := f.round(t); got != want {
		t.Errorf("%s: probe saw %v, want %v", when, got, want)
	}
}

func listOf(owner string) string { return `200 {"data":[{"id":"m","owned_by":"` + owner + `"}]}` }

func TestDetection(t *testing.T) {
	healthy := map[string]string{
		engine.NIM: `{"message":"Service is ready."}`, engine.Ollama: `{"version":"0.24.0"}`, engine.LiteLLM: `"I'm alive!"`,
	}
	for _, tt := range []struct{ owner, health, want string }{
		{"Triton Inference Server", "/health/ready", engine.Triton},
		{"vllm", "/health", engine.VLLM},
		{"vllm-frontend-rs", "/health", engine.VLLM},
		{"sglang", "/ready", engine.SGLang},
		{"sglang", "", engine.SGLang},
		{"tensorrt_llm", "/health", engine.TRTLLM},
		{"system", "/v1/health/ready", engine.NIM},
		{"llamacpp", "/health", engine.LlamaCPP},
		{"llama-swap", "/health", engine.LlamaSwap},
		{"openai", "/health/liveliness", engine.LiteLLM},
		{"organization_owner", "", engine.LMStudio},
		{"me", "", engine.LlamaCPPPython},
		{"me", "/api/version", engine.Ollama},
		{"", "", engine.Generic},
		{"library", "/api/version", engine.Ollama},
		{"acme", "/api/version", engine.Ollama},
		{"acme", "", engine.Generic},
	} {
		for _, pod := range []core.Pod{{OpenAI: openaiPort}, {HTTP: openaiPort}, {HTTP: openaiPort, OpenAI: openaiPort}, {HTTP: httpPort, OpenAI: openaiPort}} {
			n := network{openaiPort: {"/v1/models": listOf(tt.owner), tt.health: "200 " + healthy[tt.want]}}
			f := inspected(t, n, pod)
			e, p := f.Server("p").Engine, f.pod()
			if e.Name != tt.want || e.HealthPath != tt.health || p.HTTP.IsValid() || p.OpenAI != openaiPort || p.Metrics.IsValid() != (engine.Named(tt.want).Metrics.Path != "") {
				t.Errorf("%v: found %+v on %+v", tt, e, p)
			}
			f.wantProbe(t, tt.want, core.SawReady)
			if n[openaiPort] = (routes{"/v1/models": listOf(tt.owner), tt.health: "500"}); tt.health != "" {
				f.wantProbe(t, tt.want+" unhealthy", core.SawNotReady)
			}
			n[openaiPort] = routes{"/v1/models": `200 {"data":[{"id":"other"}]}`, tt.health: "200"}
			f.entries[0].listIsFresh = false // as after a restart
			f.wantProbe(t, tt.want+" with another model", core.SawNotReady)
		}
	}
}

func TestRepositoryIsDiscovered(t *testing.T) {
	index := `200 [{"name":"m","state":"READY"},{"name":"m","state":"READY"},{"name":"unloaded"}]`
	p := inspected(t, network{httpPort: {"/v2/health/live": "200", "/v2/repository/index": index}}, core.Pod{HTTP: httpPort}).pod()
	if p.HTTP != httpPort || p.OpenAI.IsValid() || len(p.Models) != 1 || p.Models[0].Name != "m" {
		t.Errorf("got %+v", p)
	}
}

func TestSecondaryPorts(t *testing.T) {
	pod := core.Pod{HTTP: httpPort, GRPC: grpcPort, OpenAI: openaiPort}
	for _, port := range []core.Frontend{core.GRPC, core.OpenAI} {
		virtualtime.Test(t, func(t *testing.T) {
			n := network{httpPort: {"/v2/models/m/ready": "200"}, grpcPort: {}, openaiPort: {}}
			n[pod.At(port)] = nil
			f := inspected(t, n, pod)
			if f.wantProbe(t, "never worked", core.SawReady); f.pod().At(port).IsValid() {
				t.Errorf("%v is used although it has never worked", port)
			}
			n[pod.At(port)] = routes{}
			if f.round(t); !f.pod().At(port).IsValid() {
				t.Errorf("%v is unused although it works", port)
			}
			n[pod.At(port)] = nil
			f.wantProbe(t, "hung", core.SawTimeout)
			delete(n, pod.At(port))
			f.wantProbe(t, "closed", core.SawRefused)
		})
	}
}

func TestRejectedKeyIsLoggedOnce(t *testing.T) {
	f := inspected(t, network{openaiPort: {"/v1/models": "401 bad key hunter2"}}, core.Pod{OpenAI: openaiPort})
	f.update(t.Context(), f.entries[0])
	if logs := f.logs.String(); strings.Count(logs, "agent.upstream.credential_file") != 1 || strings.Contains(logs, "hunter2") {
		t.Error(logs)
	}
}

func TestFingerprint(t *testing.T) {
	of := func(from, to string) core.Fingerprint {
		f := inspected(t, network{openaiPort: {
			"/health":    "200",
			"/v1/models": strings.Replace(`200 {"data":[{"id":"m","owned_by":"llamacpp","created":11,"root":"22","meta":{"n_ctx":33,"size":44}}]}`, from, to, 1),
			"/props":     strings.Replace(`200 {"total_slots":55,"model_path":"66","chat_template":"77"}`, from, to, 1),
		}}, core.Pod{OpenAI: openaiPort})
		got, err := f.Fingerprint(t.Context(), openaiPort, "m")
		if err != nil {
			t.Fatal(err)
		}
		return got
	}
	for value, same := range map[string]bool{"11": true, "22": false, "33": true, "44": false, "55": true, "66": false, "77": false} {
		if got := of(value, "9") == of("", ""); got != same {
			t.Errorf("changing %s: equal = %v", value, got)
		}
	}
}

func TestCheckWeights(t *testing.T) {
	for config, ok := range map[string]bool{
		`{"backend":"vllm","parameters":{"REPORT_CUSTOM_METRICS":{}}}`: false,
		`{"backend":"vllm","parameters":{"model":{}}}`:                 true,
		`{"backend":"tensorrtllm"}`:                                    true,
	} {
		f := inspected(t, network{httpPort: {"/v2/models/m/config": "200 " + config}}, core.Pod{HTTP: httpPort})
		if err := f.CheckWeights(t.Context(), httpPort, "m"); (err == nil) != ok {
			t.Errorf("%s: %v", config, err)
		}
	}
}

func TestCanary(t *testing.T) {
	for response, want := range map[string]core.ObservationKind{
		`200 {"choices":[{}]}`: core.SawReady, `200 {"error":"x"}`: core.SawNotReady, "500": core.SawNotReady, "429": 0, "503": 0, "529": 0, "404": 0, "501": 0,
	} {
		f := inspected(t, network{openaiPort: {"/v1/completions": response}}, core.Pod{OpenAI: openaiPort})
		if got, err := f.Canary(t.Context(), *f.pod(), "m", "hi"); got != want {
			t.Errorf("%s: %v, %v", response, got, err)
		}
	}
}

func TestTritonAdapters(t *testing.T) {
	f := inspected(t, network{
		httpPort:   {"/v2/models/m_lora_merged/ready": "200"},
		openaiPort: {"/v1/models": `200 {"data":[{"id":"m"},{"id":"m_bls"},{"id":"m_lora_sql"},{"id":"m_lora_merged"},{"id":"m+x"}]}`},
	}, core.Pod{HTTP: httpPort, OpenAI: openaiPort})
	c := f.Catalog(map[core.ModelName]core.ModelName{"m+x": "m", "absent": "m"}, nil, &Catalog{})
	if got, want := fmt.Sprint(c.Adapters, c.Pods[0].Models), "map[absent:{m []} m+x:{m [p]} m_lora_sql:{m [p]}] [{m 0} {m_bls 0} {m_lora_merged 0}]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestDiscoveryIsBounded(t *testing.T) {
	s := state{pod: core.Pod{Models: []core.PodModel{{Name: core.AnyModel}}}}
	const models = roster.MaxNames/2 + 10
	for i := range models {
		name := core.ModelName(fmt.Sprint("m", i))
		s.server.Models = append(s.server.Models, engine.Model{Name: name}, engine.Model{Name: "a" + name, Base: "m99"})
	}
	c := resolve([]state{s}, nil, map[core.ModelName]bool{"am999": true})
	if len(c.Pods[0].Models) != models || len(c.Adapters) != roster.MaxNames-models || !c.Discovered["am999"] {
		t.Errorf("%d models and %d adapters; am999 kept: %v", len(c.Pods[0].Models), len(c.Adapters), c.Discovered["am999"])
	}
	if c.Excess.Count != 20 || c.Excess.First[0] != "am980" {
		t.Errorf("left out: %+v, want the last 20 adapters that are new", c.Excess)
	}
	s.pod.Models[0].Name = "m99"
	if c := resolve([]state{s}, nil, nil); len(c.Pods[0].Models) != 1 || len(c.Adapters) != 0 {
		t.Errorf("a configured pod exposes %v and %v", c.Pods[0].Models, c.Adapters)
	}
}

func TestTLSPortsAndCustomHeader(t *testing.T) {
	f := inspected(t, network{httpPort: {}, grpcPort: {}}, core.Pod{HTTP: httpPort, GRPC: grpcPort})
	access := Access{Credential: "k", Header: "admin", TLS: new(tls.Config), TLSPorts: []string{"grpc"}}
	if access.encrypts(f.pod(), httpPort) || !access.encrypts(f.pod(), grpcPort) {
		t.Error("want TLS on the gRPC port only")
	}
	f.SetAccess(access)
	r := &http.Request{URL: &url.URL{Host: grpcPort.String()}, Header: http.Header{"Content-Type": {"application/grpc"}, "Admin": {"client"}}}
	if f.Prepare(r); r.Header.Get("admin") != "k" || r.Header.Get("triton-grpc-protocol-admin") != "k" || r.Header.Get("Authorization") != "" {
		t.Error(r.Header)
	}
}

func TestPodThatRejectsTheCredentialIsNotReady(t *testing.T) {
	pod := routes{"/v1/models": listOf("llamacpp"), "/health": "200", "/props": "401"}
	f := inspected(t, network{openaiPort: pod}, core.Pod{OpenAI: openaiPort})
	f.wantProbe(t, "without a credential", core.SawReady)
	f.SetAccess(Access{Credential: "key"})
	f.update(t.Context(), f.entries[0])
	f.wantProbe(t, "with a rejected credential", core.SawNotReady)
	pod["/props"] = "200 {}"
	f.update(t.Context(), f.entries[0])
	f.wantProbe(t, "with an accepted credential", core.SawReady)
}

func TestUnsupportedModelNameIsLoggedOnce(t *testing.T) {
	for _, others := range []string{"", `{"id":"m"},`} {
		n := network{openaiPort: {"/v1/models": `200 {"data":[` + others + `{"id":"smol (1).gguf"}]}`}}
		f := inspected(t, n, core.Pod{OpenAI: openaiPort})
		n[openaiPort]["/v1/models"] = `200 {"data":[{"id":"new"},{"id":"smol (1).gguf"}]}`
		f.entries[0].listAsked = time.Time{}
		f.round(t)
		if logs := f.logs.String(); strings.Count(logs, "smol (1).gguf") != 1 || !strings.Contains(logs, "--alias") {
			t.Error(logs)
		}
	}
}

func TestEngineGauges(t *testing.T) {
	page := "200 vllm:num_requests_running{model_name=\"m\"} 40\nvllm:num_requests_waiting{model_name=\"m\"} 3\nvllm:kv_cache_usage_perc{model_name=\"m\"} 0.75\n"
	n := network{openaiPort: {"/v1/models": `200 {"data":[{"id":"m","owned_by":"vllm"},{"id":"alias","owned_by":"vllm"}]}`, "/health": "200", "/metrics": page}}
	f := inspected(t, n, core.Pod{OpenAI: openaiPort})
	got, err := f.Metrics(t.Context(), f.pod().Metrics)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []core.ModelName{"m", "alias"} {
		m := got.Models[name]
		if kv, _ := m.KV.Full(); m.Batch == nil || m.Batch.Active != 43 || m.Batch.Waiting != 3 || kv != 750 {
			t.Errorf("%s: got %+v and KV utilization %d", name, m.Batch, kv)
		}
	}
	for _, page := range []string{"501 disabled", "200 other_metric 1\n"} {
		n[openaiPort]["/metrics"] = page
		if _, err := f.Metrics(t.Context(), openaiPort); err == nil || !strings.Contains(err.Error(), "start vllm with its metrics enabled") {
			t.Errorf("metrics page %q: %v", page, err)
		}
	}
}

func TestInspectionGapGrowsOnlyInLargePools(t *testing.T) {
	for _, c := range []struct {
		pods  int
		early float64
		want  time.Duration
	}{
		{1, 0, 5 * time.Second},
		{250, 0, 5 * time.Second},
		{400, 0.9, 5 * time.Second},
		{1000, 0, 20 * time.Second},
		{1000, 0.5, 15 * time.Second},
		{5000, 0, 20 * time.Second},
	} {
		if got := inspectionGap(c.pods, c.early); got != c.want {
			t.Errorf("%d pods, early by %v: got %v, want %v", c.pods, c.early, got, c.want)
		}
	}
}
