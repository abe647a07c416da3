package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func TestUsageSurvivesRestart(t *testing.T) {
	file := filepath.Join(t.TempDir(), "usage.jsonl")
	start := func(m *members) *site {
		pod := onePort(m.t, `{"usage":{"prompt_tokens":7,"completion_tokens":2}}`, `{"id":"llama","owned_by":"llamacpp"}`)
		_ = pod.Listener.Close()
		var err error
		if pod.Listener, err = m.memory.listen(m.t.Context(), "tcp", ""); err != nil {
			m.t.Fatal(err)
		}
		o := standaloneOptions()
		o.Usage.File, o.Admin.Listen, o.ListenStream, o.Dial = file, "", m.memory.listen, m.memory.dial
		return startWithEngines(m.t, &o, pod)
	}
	get := func(h http.Handler, path string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "http://localhost"+path, nil))
		return w
	}
	inVirtualTime(t, func(m *members) { start(m).wantCompletion("/v1/completions", "llama", "usage") })

	inVirtualTime(t, func(m *members) {
		t, s := m.t, start(m)
		director, pages := totals.New("", time.Now), s.withUsagePages(http.NotFoundHandler())
		from := totals.Source{Get: func(target string) ([]byte, error) { return get(pages, target).Body.Bytes(), nil }}
		if err := director.Copy(from, new(totals.Cursor)); err != nil {
			t.Fatal(err)
		}
		copied, err := director.Report(usage.Query{Since: "0000-01-01", Until: "9999-12-31", By: []string{"day"}})
		if err != nil || len(copied.Rows) != 1 {
			t.Fatalf("a director would get %+v, %v", copied, err)
		}
		const want = `"rows":[{"model":"llama","requests":1,"input_tokens":7,"cached_tokens":0,"output_tokens":2,"estimated_tokens":0}]`
		if got := get(s.admin, "/api/v1/usage?since="+copied.Rows[0].Day).Body.String(); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
		var served usage.Record
		if text, err := os.ReadFile(file); err != nil || json.Unmarshal(text, &served) != nil {
			t.Fatalf("the usage file has %q, %v", text, err)
		}
		for _, files := range []bool{false, true} {
			got := get(s.admin, fmt.Sprintf("/api/v1/requests?id=%s&files=%t", served.ID, files)).Body.String()
			if strings.Contains(got, served.ID) != files {
				t.Errorf("with files=%t, the request from before the restart is %s", files, got)
			}
		}
		if status := get(s.admin, "/api/v1/usage?by=pod").Code; status != http.StatusBadRequest {
			t.Errorf("got status %d for an invalid query, want 400", status)
		}
	})
}

// billed sums the totals of the given sites.
func billed(sites ...*site) (sum usage.Row) {
	synctest.Wait()
	for _, s := range sites {
		for _, row := range s.usageRows() {
			sum.Requests, sum.Input, sum.Output = sum.Requests+row.Requests, sum.Input+row.Input, sum.Output+row.Output
		}
	}
	return sum
}

func TestSpilledRequestIsBilledOnceWhicheverRegionHasTheProfile(t *testing.T) {
	for name, listed := range map[string][]Model{"unlisted": nil, "without a profile": {{Name: "mistral"}}, "with a profile": {{Name: "mistral"}}} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				t, pepper := m.t, make([]byte, keyring.HashSize)
				ring, err := keyring.New(pepper, []keyring.Key{{ID: "team", Hash: keyring.Hash(pepper, "secret"), Limits: quota.Limits{TokensPerDay: 1e6}}})
				if err != nil {
					t.Fatal(err)
				}
				m.coupled = true
				start := func(region core.RegionID, model string, listed ...Model) *site {
					o, _ := m.options(region, model)
					o.Keys, o.Models = ring, append(o.Models, listed...)
					if listed == nil || name == "with a profile" {
						o.resumes(t)
					}
					return m.start(o, nil)
				}
				us, eu := start("us-east", "llama", listed...), start("eu-west", "mistral")
				rhumbtest.Eventually(t, testTimeout, eu.ready, "the target has a pod")
				row := spillRowFrom("us-east", "mistral", eu.target(8))
				row.Table = 1
				m.sends(us, row)

				for api, send := range tensorRequests(t) {
					before := billed(us, eu)
					send(eu)
					direct := billed(us, eu)
					send(us)
					want := usage.Row{Requests: before.Requests + 2, Input: 2*direct.Input - before.Input, Output: 2*direct.Output - before.Output}
					if got := billed(us, eu); got != want || direct.Input == before.Input || direct.Output == before.Output {
						t.Errorf("%s: the totals went from %+v to %+v, and after spillover to %+v", api, before, direct, got)
					}
				}
				if all := billed(eu); eu.counts.Ledger.Used(time.Now(), "team").TokensPerDay < all.Input+all.Output {
					t.Errorf("the key's limits count %+v, but %+v was billed", eu.counts.Ledger.Used(time.Now(), "team"), all)
				}
			})
		})
	}
}

// tensorRequests returns a request for each API whose tokens only a profile can count.
func tensorRequests(t *testing.T) map[string]func(*site) {
	t.Helper()
	ctx := metadata.AppendToOutgoingContext(t.Context(), "x-api-key", tokenOf("team"))
	request := streamRequest("mistral", "q", "hi", 3)
	request.Parameters, request.Inputs[1] = nil, &pb.ModelInferRequest_InferInputTensor{
		Name: "max_tokens", Datatype: "INT32", Shape: []int64{1}, Contents: &pb.InferTensorContents{IntContents: []int32{3}},
	}
	call := func(do func(pb.GRPCInferenceServiceClient) error) func(*site) {
		return func(s *site) {
			conn, err := grpc.NewClient("passthrough:///"+s.Addrs()[0].String(), grpc.WithTransportCredentials(insecure.NewCredentials()),
				grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) { return s.memory.dial(ctx, "tcp", addr) }))
			if err == nil {
				err = errors.Join(do(pb.NewGRPCInferenceServiceClient(conn)), conn.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return map[string]func(*site){
		"ModelStreamInfer": call(func(c pb.GRPCInferenceServiceClient) error {
			stream, err := c.ModelStreamInfer(ctx)
			if err != nil {
				return err
			}
			if err := errors.Join(stream.Send(request), stream.CloseSend()); err != nil {
				return err
			}
			if _, _, err := readToEnd(stream); !errors.Is(err, io.EOF) {
				return err
			}
			return nil
		}),
		"ModelInfer": call(func(c pb.GRPCInferenceServiceClient) error {
			_, err := c.ModelInfer(ctx, request)
			return err
		}),
		"infer": func(s *site) {
			const body = `{"inputs":[{"name":"text_input","datatype":"BYTES","shape":[1],"data":["hi"]},
				{"name":"max_tokens","datatype":"INT32","shape":[1],"data":[3]}]}`
			res, text, err := s.do(http.MethodPost, s.url("/v2/models/mistral/infer"), body, "X-Api-Key", tokenOf("team"))
			if err != nil || res.StatusCode != http.StatusOK {
				t.Fatal(text, err)
			}
		},
	}
}

// usageRows returns all totals of the site.
func (s *site) usageRows() []usage.Row {
	report, _ := s.records.ledger.Report(usage.Query{Since: "1970-01-01", Until: "2999-12-31", By: []string{"day", "team", "key", "model", "region"}})
	return report.Rows
}
