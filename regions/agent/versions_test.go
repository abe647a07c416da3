package agent

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/models/names"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// versionedPod serves the model llama in some versions, over HTTP and gRPC.
type versionedPod struct{ versions atomic.Pointer[[]string] }

func (p *versionedPod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, version, _ := strings.Cut(strings.TrimSuffix(r.URL.Path, "/infer"), "/versions/")
	if r.ProtoMajor == 2 {
		var call pb.ModelInferRequest
		message, _ := readFrame(r.Body) // a health check has none
		_ = proto.Unmarshal(message, &call)
		version = call.GetModelVersion()
	}
	switch versions := *p.versions.Load(); {
	case version != "" && !slices.Contains(versions, version):
		http.Error(w, `{"error":"Request for unknown model: 'llama' version `+version+` is not found"}`, http.StatusBadRequest)
	case r.ProtoMajor == 2:
		accept(w)
		writeMessages(w, &pb.ModelInferResponse{ModelVersion: version})
		endCall(w, "0", "")
	default:
		_ = json.NewEncoder(w).Encode(map[string]any{"name": "llama", "versions": versions})
	}
}

func TestRequestsGoToPodsWithTheirVersion(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		o, simulated := m.options("us-east", "llama")
		o.Routes = []names.Route{{Name: "canary", SplitBy: names.ByRequest, Targets: []names.Target{
			{Model: "llama", Version: 1, Weight: 1}, {Model: "llama", Version: 2, Weight: 1},
		}}}
		specs, pods := podsOf(m.t, &o), make([]versionedPod, len(simulated))
		for i, versions := range [][]string{{"1"}, {"1", "2"}, {"1"}} {
			pods[i].versions.Store(&versions)
			specs[i].HTTP, specs[i].GRPC = m.serve(&pods[i]), m.serve(&pods[i])
		}
		setPods(m.t, &o, specs)
		s := m.start(o, simulated)
		calls := &http.Transport{DialContext: m.memory.dial, Protocols: new(http.Protocols)}
		calls.Protocols.SetUnencryptedHTTP2(true)
		defer calls.CloseIdleConnections()
		want := func(model, version string, status int) {
			m.t.Helper()
			path := "/v2/models/" + model + strings.TrimSuffix("/versions/"+version, "/versions/") + "/infer"
			call := string(frame(&pb.ModelInferRequest{ModelName: model, ModelVersion: version}))
			for i := range 40 {
				if res, text, err := s.do(http.MethodPost, s.url(path), `{"inputs":[]}`); err != nil || res.StatusCode != status {
					m.t.Fatalf("request %d to %s: %s, %v", i, path, text, err)
				}
				res, err := (&http.Client{Transport: calls}).Post(s.url(service+"ModelInfer"), "application/grpc", strings.NewReader(call))
				if err != nil {
					m.t.Fatal(err)
				}
				if _ = res.Body.Close(); res.StatusCode != status {
					m.t.Fatalf("call %d to %s, version %q: %s", i, model, version, res.Status)
				}
			}
		}
		<-time.After(time.Second)
		want("llama", "2", http.StatusOK)
		want("canary", "", http.StatusOK)
		want("llama", "3", http.StatusBadRequest)

		pods[0].versions.Store(&[]string{"2"})
		<-time.After(6 * time.Second)
		want("llama", "1", http.StatusOK)
		want("canary", "", http.StatusOK)

		pods[0].versions.Store(&[]string{"1"})
		pods[1].versions.Store(&[]string{"1"})
		<-time.After(6 * time.Second)
		want("canary", "", http.StatusOK)
	})
}
