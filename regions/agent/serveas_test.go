package agent

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func TestServeAsOnEveryAPI(t *testing.T) {
	t.Parallel()
	for _, resumes := range []bool{false, true} {
		m := newMembers(t)
		m.count = 0
		o, _ := m.options("eu-west", "llama")
		m.count = 1
		pods, found := m.pods("eu-west", "ensemble")
		found[0].ServeAs, found[0].OwnName, found[0].Models[0].Name = "llama", "ensemble", "llama"
		o.Sources = []discovery.Source{discovery.NewPod(found[0])}
		if resumes {
			o.resumes(t)
		}
		s := m.start(o, pods)
		for _, c := range []struct{ method, path, body, want string }{
			{"POST", "/v2/models/llama/generate", unaryPrompt("a", 3), "text_output"},
			{"POST", "/v2/models/llama/generate_stream", prompt("b", 3), "text_output"},
			{"POST", "/v1/completions", `{"model":"llama","prompt":"hi","max_tokens":3}`, "choices"},
			{"POST", "/v1/completions", `{"prompt":"hi","max_tokens":3,"stream":true,"model":"llama"}`, "[DONE]"},
			{"GET", "/v2/models/llama", "", "inputs"},
			{"GET", "/v2/models/stats", "", `"llama"`},
			{"GET", "/v2/models/ensemble", "", "unknown model"},
		} {
			if _, got, err := s.do(c.method, s.url(c.path), c.body); err != nil || !strings.Contains(got, c.want) {
				t.Errorf("%+v: got %q, %v", c, got, err)
			}
		}
		for _, options := range [][]grpc.CallOption{nil, {grpc.UseCompressor(gzip.Name)}} {
			client := s.grpcClient(nil)
			if _, err := client.ModelMetadata(t.Context(), &pb.ModelMetadataRequest{Name: "llama"}, options...); err != nil {
				t.Error(err)
			}
			stream, err := client.ModelStreamInfer(t.Context(), options...)
			if err != nil {
				t.Fatal(err)
			}
			_ = stream.Send(streamRequest("llama", "c", "hi", 3)) // reading returns any error
			_ = stream.CloseSend()
			if text, refusal, err := readToEnd(stream); text != expectedText("ensemble", "hi", 3) {
				t.Errorf("the stream has %q, %q, %v", text, refusal, err)
			}
		}
	}
}

func TestServeAsKeepsNamesakesApart(t *testing.T) {
	t.Parallel()
	start := func(name string) *httptest.Server {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/v1/models":
				fmt.Fprint(w, `{"data":[{"id":"model"}]}`)
			case "/v1/audio/transcriptions":
				fmt.Fprint(w, name, " ", r.FormValue("model"), " ", len(r.FormValue("file")))
			default:
				http.NotFound(w, r)
			}
		}))
		t.Cleanup(s.Close)
		s.URL += "#serve_as=" + name
		return s
	}
	o := standaloneOptions()
	s := startOnServers(t, &o, start("tiny"), start("large-v3"))
	for _, name := range []string{"tiny", "large-v3"} {
		rhumbtest.Eventually(t, testTimeout, func() bool { return s.pool.HasPodInRotation(core.ModelName(name)) }, name+" is served")
		const part = "--b\r\nContent-Disposition: form-data; name=%q\r\n\r\n%s\r\n"
		form := fmt.Sprintf(part+part+"--b--\r\n", "model", name, "file", strings.Repeat("x", 3_000_000))
		_, got, err := s.do("POST", s.url("/v1/audio/transcriptions"), form, "Content-Type", "multipart/form-data; boundary=b")
		if got != name+" model 3000000" {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
}
