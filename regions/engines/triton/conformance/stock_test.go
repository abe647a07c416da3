package conformance

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

// The tokens of each answer, and of the prompts that are billed.
const stockTokens, stockPromptTokens = 50, 2000

var stockAPIs = []string{"generate", "generate_stream", "infer", "ModelInfer", "ModelStreamInfer"}

func canStream(api string) bool { return strings.Contains(strings.ToLower(api), "stream") }

// TestStockModels runs rhumb serve, with nothing but one address for each pod, in front of NVIDIA's stock configurations.
func TestStockModels(t *testing.T) {
	if *tritonDir == "" {
		t.Skip("requires a real Triton; run make test-triton")
	}
	doomed, _ := launchStock(t, 1)
	pod, root := launchStock(t, 2)
	gateway := serveStock(t, doomed, pod)
	t.Run("responses and bills", func(t *testing.T) { gateway.compareAll(t, pod) })
	t.Run("counts asked of a model without them", func(t *testing.T) { // as by another region with a newer model
		m := stockModel{"bls", true}
		inputs := m.inputs("ahoy", true)
		q := m.message(inputs)
		q.Parameters = map[string]*pb.InferParameter{"rhumb_return_num_input_tokens": {ParameterChoice: &pb.InferParameter_BoolParam{BoolParam: true}}}
		inputs["return_num_input_tokens"] = true
		body, err := json.Marshal(inputs)
		must(t, err)
		for _, to := range []target{pod, gateway.target} {
			for api, r := range map[string]stockReply{
				"generate_stream":  sendHTTP(t, http.MethodPost, "http://"+to.http+"/v2/models/"+m.name()+"/generate_stream", nil, body),
				"ModelStreamInfer": sendGRPC(t, to.grpc, "ModelStreamInfer", q),
			} {
				if got, want := r.rest(), m.send(t, pod, api, "ahoy", true).rest(); got != want {
					t.Errorf("%s:\n got %.400q\nwant %.400q", api, got, want)
				}
			}
		}
	})
	t.Run("full queue", func(t *testing.T) {
		for _, api := range stockAPIs {
			m := stockModel{"ensemble", canStream(api)}
			if got := m.send(t, gateway.target, api, api+" full", canStream(api)).rest(); !strings.Contains(got, "text_output") {
				t.Errorf("%s: got %s", api, got)
			}
		}
	})
	t.Run("killed pod", func(t *testing.T) {
		gateway.interruptAll(t, pod, func() {
			doomed.kill()
			must(t, os.WriteFile(filepath.Join(root, "go"), nil, 0o644))
		})
	})
}

// stockGateway is a running rhumb serve.
type stockGateway struct {
	target
	home string
}

func serveStock(t *testing.T, pods ...target) stockGateway {
	t.Helper()
	rhumb, home, ports := rhumbtest.Binary(t), t.TempDir(), freePorts(t, 2)
	t.Setenv("RHUMB_HOME", home)
	address, admin := "127.0.0.1:"+ports[0], "127.0.0.1:"+ports[1]
	command := []string{rhumb, "serve", "--listen", address, "--admin", admin}
	for _, p := range pods {
		command = append(command, "--backend", "http://"+p.http)
	}
	runGateway(t, address, command...)
	const hidden = 2 // the LLM API models do not show their weights
	rhumbtest.Eventually(t, time.Minute, func() bool {
		page := sendHTTP(t, http.MethodGet, "http://"+admin+"/metrics", nil, nil).rest()
		return strings.Count(page, "\nrhumb_pod_model_info{") == len(pods)*(len(stockConfigs(""))-hidden)
	}, "all models have a fingerprint")
	return stockGateway{target{http: address, grpc: address}, home}
}

// bill waits for the tokens of a request.
func (g stockGateway) bill(t *testing.T, id string) (found usage.Record) {
	t.Helper()
	rhumbtest.Eventually(t, 20*time.Second, func() bool {
		data, _ := os.ReadFile(filepath.Join(g.home, "usage.jsonl")) // it may not exist yet
		for line := range bytes.Lines(data) {
			if found = (usage.Record{}); json.Unmarshal(line, &found) == nil && found.ID == id && found.Total() > 0 {
				return true
			}
		}
		return false
	}, "request "+id+" is billed")
	return found
}

func (g stockGateway) compareAll(t *testing.T, pod target) {
	type served struct {
		name, id string
		exact    bool
	}
	var all []served
	prompt := strings.Repeat(" sea\nfog", stockPromptTokens/2)
	for _, m := range stockModels() {
		for _, api := range stockAPIs {
			for _, streams := range []bool{false, true} {
				if streams && !canStream(api) {
					continue
				}
				name := fmt.Sprintf("%s, %s, stream=%t", m.name(), api, streams)
				want, r := m.send(t, pod, api, prompt, streams).rest(), m.send(t, g.target, api, prompt, streams)
				if got := r.rest(); got != want {
					t.Errorf("%s:\n got %.400q\nwant %.400q", name, got, want)
				}
				works := !streams
				if m.decoupled {
					works = api != "infer" && api != "ModelInfer"
				}
				if works != strings.Contains(want, "text_output") {
					t.Fatalf("%s: the pod responds with %.400q", name, want)
				}
				if works {
					all = append(all, served{name, r.id, m.counts()})
				}
			}
		}
	}
	isNear := func(got, want int64) bool { return 4*max(got-want, want-got) <= want }
	for _, s := range all {
		got := g.bill(t, s.id).Tokens
		ok := isNear(got.Input, stockPromptTokens) && isNear(got.Output, stockTokens)
		if s.exact {
			ok = got == usage.Tokens{Input: stockPromptTokens, Output: stockTokens}
		}
		if !ok {
			t.Errorf("%s is billed %+v", s.name, got)
		}
	}
	t.Logf("%d requests to stock models were served and billed", len(all))
}

// interruptAll opens streams of every kind on both pods, and then lets kill end one pod.
func (g stockGateway) interruptAll(t *testing.T, survivor target, kill func()) {
	type kind struct {
		stockModel
		api string
	}
	prompts, open := []string{"one wait", "two wait"}, map[kind][]stockReply{}
	for _, m := range slices.DeleteFunc(stockModels(), func(m stockModel) bool { return !m.decoupled }) {
		for _, k := range []kind{{m, "generate_stream"}, {m, "ModelStreamInfer"}} {
			for _, prompt := range prompts {
				open[k] = append(open[k], m.send(t, g.target, k.api, prompt, true))
			}
		}
	}
	kill()
	for k, replies := range open {
		affected := 0
		for i, r := range replies {
			got := r.rest()
			if k.kind == "llmapi" && strings.Contains(got, "stream_interrupted") { // its weights are unknown
				affected++
				continue
			}
			if want := k.send(t, survivor, k.api, prompts[i], true).rest(); got != want {
				t.Errorf("%v:\n got %.900q\nwant %.900q", k, got, want)
			}
			bill := g.bill(t, r.id)
			if affected += bill.Resumes; bill.Output != stockTokens {
				t.Errorf("%v is billed %+v", k, bill.Tokens)
			}
		}
		if affected == 0 {
			t.Errorf("%v: no stream was on the killed pod", k)
		}
	}
}

// stockReply is a response that has begun. rest returns all of it.
type stockReply struct {
	id   string
	rest func() string
}

const requestIDHeader = "X-Request-Id"

func (m stockModel) send(t *testing.T, to target, api, prompt string, streams bool) stockReply {
	t.Helper()
	inputs, url := m.inputs(prompt, streams), "http://"+to.http+"/v2/models/"+m.name()+"/"+api
	switch api {
	case "ModelInfer", "ModelStreamInfer":
		return sendGRPC(t, to.grpc, api, m.message(inputs))
	case "infer":
		return sendInfer(t, url, m.message(inputs))
	default:
		body, err := json.Marshal(inputs)
		must(t, err)
		return sendHTTP(t, http.MethodPost, url, nil, body)
	}
}

// sendInfer sends binary tensors and asks for such, as tritonclient does by default.
func sendInfer(t *testing.T, url string, q *pb.ModelInferRequest) stockReply {
	t.Helper()
	type object = map[string]any
	var inputs []object
	for i, in := range q.Inputs {
		size := object{"binary_data_size": len(q.RawInputContents[i])}
		inputs = append(inputs, object{"name": in.Name, "datatype": in.Datatype, "shape": in.Shape, "parameters": size})
	}
	head, err := json.Marshal(object{"inputs": inputs, "parameters": object{"binary_data_output": true}})
	must(t, err)
	header := http.Header{"Inference-Header-Content-Length": {fmt.Sprint(len(head))}}
	return sendHTTP(t, http.MethodPost, url, header, append(head, bytes.Join(q.RawInputContents, nil)...))
}

func sendHTTP(t *testing.T, method, url string, header http.Header, body []byte) stockReply {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, bytes.NewReader(body))
	must(t, err)
	req.Header = header
	client := http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true}}
	res, err := client.Do(req)
	must(t, err)
	t.Cleanup(func() { _ = res.Body.Close() })
	reader := bufio.NewReader(res.Body)
	_, _ = reader.Peek(1) // rest reports any error
	return stockReply{res.Header.Get(requestIDHeader), func() string {
		all, err := io.ReadAll(reader)
		return fmt.Sprintln(res.StatusCode, res.Header.Get("Content-Type"), res.Header.Get("Inference-Header-Content-Length"), err, string(all))
	}}
}

func sendGRPC(t *testing.T, address, api string, q *pb.ModelInferRequest) stockReply {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	client := pb.NewGRPCInferenceServiceClient(conn)
	var header metadata.MD
	if api == "ModelInfer" {
		res, err := client.ModelInfer(t.Context(), q, grpc.Header(&header))
		return stockReply{strings.Join(header.Get(requestIDHeader), ""), func() string { return fmt.Sprintln(res, err) }}
	}
	stream, err := client.ModelStreamInfer(t.Context())
	must(t, err)
	must(t, errors.Join(stream.Send(q), stream.CloseSend()))
	res, err := stream.Recv()
	header, _ = stream.Header() // rest reports any error
	return stockReply{strings.Join(header.Get(requestIDHeader), ""), func() string {
		var all strings.Builder
		for ; err == nil; res, err = stream.Recv() {
			fmt.Fprintln(&all, res)
		}
		return all.String() + err.Error()
	}}
}
