package agent

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/slowtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// echoCall answers a ModelInfer call with its ID after a moment. Like Triton, it quotes an unknown input in its error.
func echoCall(w http.ResponseWriter, r *http.Request) {
	var call pb.ModelInferRequest
	if message, err := readFrame(r.Body); err != nil || proto.Unmarshal(message, &call) != nil {
		return
	}
	if len(call.GetInputs()) > 0 {
		w.Header().Set("Grpc-Status", "3")
		w.Header().Set("Grpc-Message", "unexpected inference input "+call.GetInputs()[0].GetName())
		accept(w)
		return
	}
	<-time.After(50 * time.Millisecond)
	accept(w)
	writeMessages(w, &pb.ModelInferResponse{Id: call.GetId()})
	endCall(w, "0", "")
}

// serve serves HTTP/1.1 and HTTP/2 on a new port until the test ends.
func (m *members) serve(h http.Handler) netip.AddrPort {
	l, err := m.memory.listen(m.t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		m.t.Fatal(err)
	}
	server := &http.Server{Handler: h, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	go func() { _ = server.Serve(l) }()
	m.t.Cleanup(func() { _ = server.Close() })
	return l.Addr().(*net.TCPAddr).AddrPort()
}

// echoingRegion starts a region with the keys good, bad and worse, whose pods serve gRPC with echoCall.
func (m *members) echoingRegion(id core.RegionID, model string) *site {
	o, pods := m.options(id, model)
	o.Keys, o.Limits.Body = ringOf(m.t, "good", "bad", "worse"), 2<<20
	specs := podsOf(m.t, &o)
	for i := range specs {
		specs[i].GRPC = m.serve(http.HandlerFunc(echoCall))
	}
	setPods(m.t, &o, specs)
	return m.start(o, pods)
}

// tenant sends requests for one model with one key.
type tenant struct {
	site       *site
	client     *http.Client
	key, model string
	grpc       bool
	rng        *rand.Rand
}

// post sends a body to the model's route with the given verb, or as a ModelInfer call.
func (c *tenant) post(ctx context.Context, verb string, body io.Reader) (*http.Response, error) {
	path, kind := "/v2/models/"+c.model+"/"+verb, "application/json"
	if c.grpc {
		path, kind = service+"ModelInfer", "application/grpc"
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, c.site.url(path), body)
	if err != nil {
		return nil, err
	}
	r.Header = http.Header{"Content-Type": {kind}, "Authorization": {"Bearer " + tokenOf(c.key)}}
	return c.client.Do(r)
}

// valid returns a valid request with a nonce and about that many more bytes.
func (c *tenant) valid(nonce string, padding int) []byte {
	if c.grpc {
		return frame(&pb.ModelInferRequest{ModelName: c.model, Id: nonce, RawInputContents: [][]byte{make([]byte, padding)}})
	}
	return fmt.Appendf(nil, `{"text_input":%q,%s"parameters":{"max_tokens":10}}`, nonce, strings.Repeat(" ", padding))
}

// behave sends a valid request, and returns an error unless the response is complete and has its nonce.
func (c *tenant) behave(ctx context.Context, region core.RegionID) error {
	nonce, padding := fmt.Sprintf("nonce%016x", c.rng.Uint64()), map[int]int{0: 1100 << 10, 1: 70 << 10, 2: 70 << 10}[c.rng.IntN(24)]
	res, err := c.post(ctx, "generate", bytes.NewReader(c.valid(nonce, padding)))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != http.StatusOK || c.grpc && res.Trailer.Get("Grpc-Status") != "0" ||
		!bytes.Contains(text, []byte(nonce)) || res.Header.Get(proxy.RegionHeader) != string(region) {
		return fmt.Errorf("%s for %s with %v, %v and %.200q: %w", res.Status, nonce, res.Header, res.Trailer, text, err)
	}
	return nil
}

// stalledBody delivers nothing until its context ends.
type stalledBody struct{ ended <-chan struct{} }

func (b stalledBody) Read([]byte) (int, error) {
	<-b.ended
	return 0, io.ErrUnexpectedEOF
}

// misbehave sends a request of the given kind, from 0 to misbehaviors-1.
func (c *tenant) misbehave(ctx context.Context, kind int) {
	patience, valid := 300*time.Millisecond, c.valid("other", 0)
	if kind == 0 { // abandoned
		patience = time.Duration(c.rng.IntN(40)) * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var body io.Reader = bytes.NewReader(valid)
	switch kind {
	case 1: // truncated
		body = bytes.NewReader(valid[:1+c.rng.IntN(len(valid)-1)])
	case 2, 3: // invalid, with a long name for the pod to quote
		name := strings.Repeat("x", []int{200 << 10, 1100 << 10}[kind-2])
		if body = strings.NewReader(`{"` + name + `":1}`); c.grpc {
			body = bytes.NewReader(frame(&pb.ModelInferRequest{ModelName: c.model, Inputs: []*pb.ModelInferRequest_InferInputTensor{{Name: name}}}))
		}
	case 4: // above the limit
		body = bytes.NewReader(c.valid("other", 2<<20))
	case 5: // a stalled upload
		body = io.MultiReader(bytes.NewReader(valid[:8]), stalledBody{ctx.Done()})
	}
	if res, err := c.post(ctx, "generate_stream", body); err == nil {
		<-ctx.Done() // the response is never read
		_ = res.Body.Close()
	}
}

const misbehaviors = 7

func TestTenantsAreIsolated(t *testing.T) {
	slowtest.SkipSlow(t, "it is a long run of daemons that shorter tests cover")
	t.Run("broken requests", testBrokenRequests)
	t.Run("steering", func(t *testing.T) { inVirtualTime(t, testSteering) })
}

// testBrokenRequests runs well-behaved clients beside two bad keys, on shared connections as behind a load
// balancer, for a local model and for one that spills over.
func testBrokenRequests(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		m.slots, m.count = 32, 2
		us, eu := m.echoingRegion("us-east", "llama"), m.echoingRegion("eu-west", "mistral")
		row := spillRowFrom("us-east", "mistral", eu.target(64))
		row.Table = 1
		m.sends(us, row)
		var tenants sync.WaitGroup
		seed := uint64(0)
		for _, protocol := range []string{"HTTP/1.1", "HTTP/2", "gRPC"} {
			way := &http.Transport{DialContext: m.memory.dial, Protocols: new(http.Protocols)}
			way.Protocols.SetHTTP1(protocol == "HTTP/1.1")
			way.Protocols.SetUnencryptedHTTP2(protocol != "HTTP/1.1")
			defer way.CloseIdleConnections()
			for i, model := range []string{"llama", "mistral"} {
				join := func(key string) *tenant {
					seed++
					return &tenant{us, &http.Client{Transport: way}, key, model, protocol == "gRPC", rand.New(rand.NewPCG(seed, 0))}
				}
				bad := join("bad")
				tenants.Go(func() {
					for n, kind := range bad.rng.Perm(misbehaviors) {
						bad.key = []string{"bad", "worse"}[n%2]
						bad.misbehave(m.t.Context(), kind)
					}
				})
				good := join("good")
				tenants.Go(func() {
					for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
						if err := good.behave(m.t.Context(), []core.RegionID{"us-east", "eu-west"}[i]); err != nil {
							m.t.Errorf("%s, %s: %v", protocol, model, err)
							return
						}
					}
				})
			}
		}
		tenants.Wait()
		for _, s := range []*site{us, eu} {
			for _, p := range s.pool.Pods() {
				if p.State != core.PodReady || p.Failed > 0 {
					m.t.Errorf("pod %s is %v, with %d failures", p.ID, p.State, p.Failed)
				}
			}
		}
	})
}
