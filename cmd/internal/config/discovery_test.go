package config

import (
	"context"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

// regional is an agent configuration to which discovery sources can be appended.
const regional = `gossip: {bind: "127.0.0.1:7946", key_file: g}
fleet: {ca_file: a, cert_file: b, key_file: c}
agent:
  name: a-1
  region: eu-west
  location: {lat: 53.35, lon: -6.26}
  endpoints: [{url: "http://192.0.2.10:8080"}]
  models: [{name: llama, slots: 4}, {name: mistral}]
  listen: [":8080"]
  discovery:
`

// sourceOf builds the discovery source for a YAML list item.
func sourceOf(t *testing.T, item string) discovery.Source {
	t.Helper()
	cfg, err := Parse("rhumb.yaml", []byte(regional+"    - "+item+"\n"), Source{SkipFiles: true})
	if err != nil {
		t.Fatal(err)
	}
	var o agent.Options
	if err := cfg.Agent.setSources(&o); err != nil || len(o.Sources) != 1 {
		t.Fatalf("%s: %d sources, %v", item, len(o.Sources), err)
	}
	return o.Sources[0]
}

// TestDNSDiscovery uses localhost, which resolves on every machine.
func TestDNSDiscovery(t *testing.T) {
	for item, want := range map[string]core.Pod{
		`{type: dns, name: localhost}`: {
			ID: "127.0.0.1:8000", HTTP: netip.MustParseAddrPort("127.0.0.1:8000"), Models: []core.PodModel{{Name: core.AnyModel}},
		},
		`{type: dns, name: localhost, family: ipv4, http_port: 9000, metrics_port: 9002, grpc_port: 9001, openai_port: 9003, models: [llama], slots: 16}`: {
			ID: "127.0.0.1:9000", HTTP: netip.MustParseAddrPort("127.0.0.1:9000"),
			Metrics: netip.MustParseAddrPort("127.0.0.1:9002"), GRPC: netip.MustParseAddrPort("127.0.0.1:9001"), OpenAI: netip.MustParseAddrPort("127.0.0.1:9003"),
			Models: []core.PodModel{{Name: "llama", Slots: 16}},
		},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		var got core.Pod
		err := sourceOf(t, item).Run(ctx, func(pods []core.Pod) {
			if i := slices.IndexFunc(pods, func(p core.Pod) bool { return p.HTTP.Addr().Is4() }); i >= 0 {
				got = pods[i]
			}
			cancel()
		})
		cancel()
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", item, got, err, want)
		}
	}
}

func TestFileDiscovery(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pods.yaml")
	const pods = `pods: [{name: a, http: "10.0.0.1:8000", openai: "10.0.0.1:9000"}, {name: b, http: "10.0.0.2:8000", models: [llama], slots: 16}]`
	if err := os.WriteFile(path, []byte(pods), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := sourceOf(t, "{type: file, file: "+path+"}").Run(ctx, func(got []core.Pod) {
		want := []core.Pod{
			{ID: "a", HTTP: netip.MustParseAddrPort("10.0.0.1:8000"), OpenAI: netip.MustParseAddrPort("10.0.0.1:9000"), Models: []core.PodModel{{Name: core.AnyModel}}},
			{ID: "b", HTTP: netip.MustParseAddrPort("10.0.0.2:8000"), Models: []core.PodModel{{Name: "llama", Slots: 16}}},
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
		cancel()
	})
	if err != nil {
		t.Error(err)
	}
}

// An invalid pods file fails a check but does not stop a daemon from starting.
func TestFileDiscoveryServing(t *testing.T) {
	f := fixtureFiles(t)
	text := strings.NewReplacer(`{type: static, pods: [{name: pod-0, http: "10.0.0.1:8000"}]}`, "{type: file, file: pods.yaml}",
		"FLEET", "eu-west", "GATEWAY", "gateway", "KEYS", "good.yaml").Replace(served)
	f.Write("good.yaml", goodKeys)
	path := f.Write("rhumb.yaml", text)
	var warned []string
	for _, serving := range []bool{false, true} {
		cfg, err := Load(path, Source{Now: atNoon, Serving: serving, Warn: func(p strict.Problem) { warned = append(warned, plain(f, p.String())) }})
		if serving != (err == nil) {
			t.Fatalf("serving %t: %v", serving, err)
		}
		if err == nil {
			if err = cfg.Agent.setSources(new(agent.Options)); err != nil {
				t.Error(err)
			}
		}
	}
	if all := strings.Join(warned, "\n"); !strings.Contains(all, "pods.yaml:2: pods[0].metrik: no such key") {
		t.Errorf("warnings:\n%s", all)
	}
}

// Outside a cluster, the source can be built but fails when run.
func TestKubernetesDiscovery(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	for _, item := range []string{
		"{type: kubernetes, name: triton-llama}",
		"{type: kubernetes, inference_pool: llama}",
		"{type: kubernetes, name: triton-llama, namespace: inference, family: ipv6, http_port: 8000, port_names: {grpc: rpc, openai: chat, metrics: prom}, models: [llama], slots: 4}",
	} {
		err := sourceOf(t, item).Run(t.Context(), func([]core.Pod) { t.Error("found pods") })
		if err == nil || !strings.Contains(err.Error(), "not running in Kubernetes") {
			t.Errorf("%s: %v", item, err)
		}
	}
}

// Validation must not depend on whether a name resolves.
func TestDNSDiscoveryLooksNothingUp(t *testing.T) {
	file := regional + "    - {type: dns, name: no-such-service.inference.invalid.}\n"
	if _, err := Parse("rhumb.yaml", []byte(file), Source{SkipFiles: true}); err != nil {
		t.Error(err)
	}
	if _, err := Parse("rhumb.yaml", []byte(strings.Replace(file, "dns", "dsn", 1)), Source{SkipFiles: true}); err == nil {
		t.Error("an unknown type was accepted")
	}
}
