package agent

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/regionstest"
)

// twoTenants has the team red with two keys, and the key "red" without a team.
func twoTenants(t *testing.T) *keyring.Ring {
	return ringWith(t, keyring.Key{ID: "red1", Team: "red"}, keyring.Key{ID: "red2", Team: "red"}, keyring.Key{ID: "red"})
}

var redTeam = budget.Book{Teams: map[string]budget.Team{"red": {}}}

// saltingEngine reports 30 cached tokens for a chat that it has seen with the same salt.
type saltingEngine struct {
	*httptest.Server
	mu       sync.Mutex
	seen     map[string]bool
	salts    []string // of all chats, with "" for none
	refusing bool     // it refuses the field, as old releases of TensorRT-LLM do
}

func newSaltingEngine(t *testing.T, owner string) *saltingEngine {
	e := &saltingEngine{seen: map[string]bool{}}
	e.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/health":
		case "/v1/models":
			fmt.Fprintf(w, `{"data":[{"id":"m","owned_by":%q}]}`, owner)
		case "/v1/chat/completions":
			e.chat(w, r)
		default:
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(e.Close)
	return e
}

func (e *saltingEngine) chat(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Salt   string `json:"cache_salt"`
		Stream bool
	}
	body, _ := io.ReadAll(r.Body)
	e.mu.Lock()
	defer e.mu.Unlock()
	err := json.Unmarshal(body, &request)
	e.salts = append(e.salts, request.Salt)
	if err != nil || bytes.Count(body, []byte("cache_salt")) > 1 || e.refusing && request.Salt != "" {
		http.Error(w, `{"message":"cache_salt: Extra inputs are not permitted"}`, http.StatusBadRequest)
		return
	}
	cached := 0
	if e.seen[request.Salt] {
		cached = 30
	}
	e.seen[request.Salt] = true
	const choices = `[{"index":0,"delta":{"content":"a"},"finish_reason":"stop"}]`
	usage := fmt.Sprintf(`{"prompt_tokens":50,"completion_tokens":1,"prompt_tokens_details":{"cached_tokens":%d}}`, cached)
	format := `{"choices":%s,"usage":%s}`
	if request.Stream {
		w.Header().Set("Content-Type", "text/event-stream")
		format = "data: {\"choices\":%s}\n\ndata: {\"choices\":[],\"usage\":%s}\n\ndata: [DONE]\n\n"
	}
	fmt.Fprintf(w, format, choices, usage)
}

func (e *saltingEngine) gotSalts() []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.salts
}

// isToldOfHit sends a long chat with more members, and reports whether the response shows cached tokens.
func (s *site) isToldOfHit(key, members string) bool {
	s.t.Helper()
	body := ` {"model":"m",` + members + `"messages":[{"role":"user","content":"` + strings.Repeat("secret ", 2000) + `"}]}`
	res, text, err := s.do(http.MethodPost, s.url("/v1/chat/completions"), body, "Authorization", "Bearer "+tokenOf(key))
	if err != nil || res.StatusCode != http.StatusOK || !strings.Contains(text, `"prompt_tokens":50`) || res.Header.Get("Rhumb-Own-Cache") != "" {
		s.t.Fatalf("%s got %v, %q, %v", key, res, text, err)
	}
	return strings.Contains(text, `"cached_tokens":30`)
}

func startOnEngine(t *testing.T, e *saltingEngine, keys *keyring.Ring, shareCaches bool) *site {
	o := standaloneOptions()
	o.Keys = keys
	o.Book = redTeam
	o.ShareCaches = shareCaches
	s := startOnServers(t, &o, e.Server)
	regionstest.Eventually(t, testTimeout, s.ready, "the pod is ready")
	return s
}

const streamsWithUsage = `"stream":true,"stream_options":{"include_usage":true},`

func TestTenantsGetOnlyTheirOwnCacheHits(t *testing.T) {
	t.Parallel()
	for _, owner := range []string{"vllm", "sglang", "tensorrt_llm"} {
		for _, members := range []string{"", streamsWithUsage, `"cache_salt":"same",`, `"cache_salt":null,`} {
			s := startOnEngine(t, newSaltingEngine(t, owner), twoTenants(t), false)
			got := fmt.Sprint(s.isToldOfHit("red1", members), s.isToldOfHit("red", members), s.isToldOfHit("red2", members), s.isToldOfHit("red", members))
			if want := "false false true true"; got != want {
				t.Errorf("%s with %q: the hits are %s, want %s", owner, members, got, want)
			}
			if s.isToldOfHit("red1", `"cache_salt":"other",`) {
				t.Errorf("%s with %q: a client's salt does not divide its tenant's cache", owner, members)
			}
		}
	}
}

func TestSharedCacheIsHiddenOnlyFromSeveralTenants(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		keys        *keyring.Ring
		owner       string
		share, told bool
	}{
		"an engine without salts": {keys: twoTenants(t), owner: "llamacpp"},
		"one tenant":              {keys: ringWith(t, keyring.Key{ID: "red1", Team: "red"}, keyring.Key{ID: "red", Team: "red"}), owner: "llamacpp", told: true},
		"share_caches":            {keys: twoTenants(t), owner: "vllm", share: true, told: true},
	} {
		e := newSaltingEngine(t, tt.owner)
		s := startOnEngine(t, e, tt.keys, tt.share)
		s.isToldOfHit("red1", "")
		if whole, streamed := s.isToldOfHit("red", ""), s.isToldOfHit("red", streamsWithUsage); whole != tt.told || streamed != tt.told {
			t.Errorf("%s: told of hits: %v, and in a stream: %v", name, whole, streamed)
		}
		if salts := strings.Join(e.gotSalts(), ""); salts != "" {
			t.Errorf("%s: the engine got the salts %q", name, salts)
		}
		regionstest.Eventually(t, testTimeout, func() bool {
			var cached int64
			for _, row := range s.usageRows() {
				cached += row.Cached
			}
			return cached == 60
		}, "the bill has both hits")
	}
}

func TestPodThatRefusesSaltsIsAskedOnceForEachTenant(t *testing.T) {
	t.Parallel()
	e := newSaltingEngine(t, "tensorrt_llm")
	e.refusing = true
	s := startOnEngine(t, e, twoTenants(t), false)
	for _, key := range []string{"red1", "red2", "red", "red"} {
		if s.isToldOfHit(key, streamsWithUsage) {
			t.Errorf("%s was told of a hit in a shared cache", key)
		}
	}
	var salted []bool
	for _, salt := range e.gotSalts() {
		salted = append(salted, salt != "")
	}
	if got, want := fmt.Sprint(salted), "[true false false true false false]"; got != want {
		t.Errorf("the requests were salted as %s, want %s", got, want)
	}
}

func TestTenantsStayApartInAnotherRegion(t *testing.T) {
	t.Parallel()
	for owner, want := range map[string]string{"vllm": "false false true true", "llamacpp": "false false false false"} {
		m := newMembers(t)
		m.count = 1
		o, pods := m.options("us-east", "llama")
		o.Keys = ringOf(t, "red", "blue")
		us := m.start(o, pods)
		o, _ = m.options("eu-west", "m")
		o.Models = nil
		salting, err := discovery.ParseURL(newSaltingEngine(t, owner).URL)
		if err != nil {
			t.Fatal(err)
		}
		o.Keys = ringOf(t, "red", "blue")
		o.Sources = []discovery.Source{discovery.NewPod(salting)}
		eu := m.start(o, nil)
		regionstest.Eventually(t, testTimeout, eu.ready, "the target has a pod")
		row := spillRowFrom("us-east", "m", eu.target(8))
		row.Table = 1
		m.sends(us, row)
		for _, members := range []string{"", `"cache_salt":"own",`} {
			got := fmt.Sprint(eu.isToldOfHit("blue", members), us.isToldOfHit("red", members), us.isToldOfHit("blue", members), eu.isToldOfHit("red", members))
			if got != want {
				t.Errorf("%s with %q: the hits are %s, want %s", owner, members, got, want)
			}
		}
	}
}

// echoSequence responds to each request with the sequence ID that it got: over gRPC as the response's ID.
func echoSequence(w http.ResponseWriter, r *http.Request) {
	accept(w)
	for {
		var call pb.ModelInferRequest
		message, err := readFrame(r.Body)
		if err != nil || proto.Unmarshal(message, &call) != nil {
			endCall(w, "0", "")
			return
		}
		id := strconv.FormatInt(call.GetParameters()["sequence_id"].GetInt64Param(), 10)
		if strings.HasSuffix(r.URL.Path, "StreamInfer") {
			writeMessages(w, reply(id))
		} else {
			writeMessages(w, &pb.ModelInferResponse{Id: id})
		}
	}
}

// echoBinarySequence is echoSequence for HTTP. It requires four bytes of tensors after the JSON.
func echoBinarySequence(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Parameters struct {
			ID json.RawMessage `json:"sequence_id"`
		}
	}
	body, _ := io.ReadAll(r.Body)
	size, _ := strconv.Atoi(r.Header.Get(proxy.JSONSizeHeader))
	if size != len(body)-4 || json.Unmarshal(body[:size], &request) != nil {
		http.Error(w, "the size of the JSON is wrong", http.StatusBadRequest)
		return
	}
	_, _ = w.Write(request.Parameters.ID)
}

// sequenceIDs returns what a pod gets for a key's sequence 1: over HTTP, in unary calls, and in two messages of a stream.
func (s *site) sequenceIDs(key string) []string {
	s.t.Helper()
	const object = `{"inputs":[],"parameters":{"sequence_id": 1 ,"sequence_start":true}}`
	_, overHTTP, err := s.do(http.MethodPost, s.url("/v2/models/llama/infer"), object+`{"a}`,
		"Authorization", "Bearer "+tokenOf(key), proxy.JSONSizeHeader, strconv.Itoa(len(object)))
	if err != nil {
		s.t.Fatal(err)
	}
	call := &pb.ModelInferRequest{
		ModelName: "llama", RawInputContents: [][]byte{make([]byte, 100<<10)},
		Parameters: map[string]*pb.InferParameter{"sequence_id": {ParameterChoice: &pb.InferParameter_Int64Param{Int64Param: 1}}},
	}
	unary, err := s.grpcClient(nil).ModelInfer(metadata.AppendToOutgoingContext(s.t.Context(), "x-api-key", tokenOf(key)), call)
	if err != nil {
		s.t.Fatal(err)
	}
	ids := []string{overHTTP, unary.GetId()}
	for i := range 100 { // in a random order, so the ID is usually far from the start
		call.Parameters[strconv.Itoa(i)] = &pb.InferParameter{ParameterChoice: &pb.InferParameter_StringParam{StringParam: strings.Repeat("x", 400<<(i%2*4))}}
	}
	if unary, err = s.grpcClient(nil).ModelInfer(metadata.AppendToOutgoingContext(s.t.Context(), "x-api-key", tokenOf(key)), call); err != nil {
		s.t.Fatal(err)
	}
	ids = append(ids, unary.GetId())
	stream := s.streamAs(tokenOf(key))
	for range 2 {
		if err := stream.Send(call); err != nil {
			s.t.Fatal(err)
		}
		res, err := stream.Recv()
		if err != nil {
			s.t.Fatal(err)
		}
		ids = append(ids, res.GetInferResponse().GetId())
	}
	if err := stream.CloseSend(); err != nil {
		s.t.Fatal(err)
	}
	return ids
}

func TestTenantsHaveTheirOwnSequences(t *testing.T) {
	t.Parallel()
	for _, share := range []bool{false, true} {
		m := newMembers(t)
		m.count = 1
		member, _ := m.options("eu-west", "llama")
		specs := podsOf(t, &member)
		routes := http.NewServeMux()
		routes.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: specs[0].HTTP.String()}))
		routes.HandleFunc("POST /v2/models/llama/infer", echoBinarySequence)
		specs[0].HTTP = m.serve(routes)
		specs[0].GRPC = m.serve(http.HandlerFunc(echoSequence))
		setPods(t, &member, specs)
		member.Keys = ringOf(t, "red", "blue")
		member.ShareSequences = share
		s := m.start(member, nil)
		regionstest.Eventually(t, testTimeout, s.ready, "the pod is ready")
		red, blue := s.sequenceIDs("red"), s.sequenceIDs("blue")
		isConsistent := len(slices.Compact(slices.Clone(red))) == 1 && len(slices.Compact(slices.Clone(blue))) == 1
		if !isConsistent || (red[0] == blue[0]) != share || (red[0] == "1") != share {
			t.Errorf("share_sequences: %v; the pod got the IDs %q from one key, and %q from the other", share, red, blue)
		}
	}
}
