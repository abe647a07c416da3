package agent

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
	"github.com/rhumb-lb/rhumb/regions/tenants/issuertest"
)

// ringWith returns a ring in which each key has the token that tokenOf returns.
func ringWith(t testing.TB, keys ...keyring.Key) *keyring.Ring {
	t.Helper()
	pepper := make([]byte, keyring.HashSize)
	for i := range keys {
		keys[i].Hash = keyring.Hash(pepper, "secret")
	}
	ring, err := keyring.New(pepper, keys)
	if err != nil {
		t.Fatal(err)
	}
	return ring
}

// checkSecondRequest serves one request on a stream, calls change, and sends another. refusal is part of the
// error that the second must get, if any.
func checkSecondRequest(t *testing.T, c grpcStream, change func() error, second *pb.ModelInferRequest, refusal string) {
	t.Helper()
	_ = c.Send(streamRequest("llama", "first", "hi", 1))
	if res, err := c.Recv(); textOf(res) == "" {
		t.Fatalf("the first request got %v, %v", res, err)
	}
	if err := errors.Join(change(), c.Send(second), c.CloseSend()); err != nil {
		t.Fatal(err)
	}
	text, told, err := readToEnd(c)
	served := text != "" && errors.Is(err, io.EOF)
	if served != (refusal == "") || !served && text != "" || !strings.Contains(told+err.Error(), refusal) {
		t.Errorf("the second request got %.50q, %q, %v; want the error %q", text, told, err, refusal)
	}
}

func TestRightsAreCheckedOnAnOpenStream(t *testing.T) {
	onlyLlama := keyring.Key{Models: []core.ModelName{"llama"}}
	for name, c := range map[string]struct {
		key                   keyring.Key
		input, value, refusal string
	}{
		"other models are removed": {key: onlyLlama},
		"the priority rises":       {key: keyring.Key{Class: core.ClassHigh}},
		"the model is removed":     {key: keyring.Key{Models: []core.ModelName{"other"}}, refusal: "has lost"},
		"bound to a region":        {key: keyring.Key{Regions: []core.RegionID{"us-east"}}, refusal: "has lost"},
		"bound to a geography":     {key: keyring.Key{Geographies: []string{"ch"}}, refusal: "has lost"},
		"the priority falls":       {key: keyring.Key{Class: core.ClassLow}, refusal: "has lost"},
		"no adapter":               {onlyLlama, "sampling_parameters", `{"max_tokens":1}`, ""},
		"a named adapter":          {onlyLlama, "sampling_parameters", `{"lora_name":"other"}`, "PermissionDenied"},
		"a padded adapter":         {onlyLlama, "sampling_parameters", `{"lora_name":"other"}` + strings.Repeat(" ", 70<<10), "PermissionDenied"},
		"a numbered adapter":       {onlyLlama, "lora_task_id", "1", "PermissionDenied"},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(m *members) {
				m.count = 1
				o, pods := m.options("eu-west", "llama")
				o.Keys, o.Standalone = ringOf(m.t, "team"), true
				s, second := m.start(o, pods), streamRequest("llama", "second", "hi", 1)
				if c.input != "" {
					second.Inputs = append(second.Inputs, &pb.ModelInferRequest_InferInputTensor{
						Name: c.input, Datatype: "BYTES", Shape: []int64{1}, Contents: &pb.InferTensorContents{BytesContents: [][]byte{[]byte(c.value)}},
					})
				}
				c.key.ID = "team"
				o.Keys = ringWith(m.t, c.key)
				checkSecondRequest(m.t, s.streamAs(tokenOf("team")), func() error { return s.Reload(o) }, second, c.refusal)
			})
		})
	}
}

func TestOpenStreamFollowsNewKeysAndGrants(t *testing.T) {
	t.Parallel()
	login, m := issuertest.New(t), newMembers(t)
	m.count = 1
	o, pods := m.options("eu-west", "llama")
	o.Standalone = true
	s := m.start(o, pods)
	grant := func(models ...core.ModelName) func() error {
		return func() error {
			o.Keys = ringOf(t)
			grants := []issuer.Grant{{Claim: "groups", Value: "ml", Key: keyring.Key{Models: models}}}
			o.Issuers = []issuer.Issuer{{Name: "corp", URL: login.URL, Audience: issuertest.Audience, Grants: grants}}
			return s.Reload(o)
		}
	}
	token, second := login.Token(map[string]any{"groups": "ml"}), streamRequest("llama", "second", "hi", 1)
	checkSecondRequest(t, s.openGRPCStream(), grant(), second, "open a new stream")
	withAdapter := streamRequest("llama", "second", "hi", 1)
	withAdapter.Parameters = map[string]*pb.InferParameter{"lora_name": {ParameterChoice: &pb.InferParameter_StringParam{StringParam: "sql"}}}
	checkSecondRequest(t, s.streamAs(token), grant("llama"), withAdapter, "PermissionDenied")
	checkSecondRequest(t, s.streamAs(token), grant("llama"), second, "")
	checkSecondRequest(t, s.streamAs(token), grant("other"), second, "has lost")
}
