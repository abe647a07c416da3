package agent

import (
	"io"
	"net/http"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	pb "github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
)

func TestRepositoryIndexListsTheKeysModels(t *testing.T) {
	inVirtualTime(t, func(m *members) {
		t := m.t
		o, pods := m.options("eu-west", "llama", "mistral")
		o.Keys, o.Standalone = ringWith(t, keyring.Key{ID: "team", Models: []core.ModelName{"mistral"}}), true
		s := m.start(o, pods)

		ctx := metadata.AppendToOutgoingContext(t.Context(), "x-api-key", tokenOf("team"))
		want := &pb.RepositoryIndexResponse{Models: []*pb.RepositoryIndexResponse_ModelIndex{{Name: "mistral", State: "READY"}}}
		if got, err := s.grpcClient(nil).RepositoryIndex(ctx, &pb.RepositoryIndexRequest{}); !proto.Equal(got, want) {
			t.Errorf("gRPC: %v, %v", got, err)
		}

		req, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+s.Addrs()[0].String()+"/v2/repository/index", http.NoBody)
		req.Header.Set("X-Api-Key", tokenOf("team"))
		res, err := (&http.Transport{DialContext: m.memory.dial, DisableKeepAlives: true}).RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		defer res.Body.Close()
		if got, _ := io.ReadAll(res.Body); string(got) != `[{"name":"mistral","state":"READY"}]` {
			t.Errorf("HTTP: %s", got)
		}
	})
}
