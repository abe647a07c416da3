package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// streamGroup is a set of long-running gRPC streams.
type streamGroup struct {
	site    *site
	tokens  int
	all     sync.WaitGroup
	begun   atomic.Int64
	resumed atomic.Int64
}

// sendRequests opens streams, each with one request, and checks what becomes of them.
func (c *streamGroup) sendRequests(streams int) {
	t := c.site.t
	client := c.site.grpcClient(nil)
	for i := range streams {
		text := fmt.Sprint("number ", i)
		c.all.Go(func() {
			x, err := client.ModelStreamInfer(t.Context())
			if err == nil {
				err = errors.Join(x.Send(streamRequest("llama", "1", text, int64(c.tokens))), x.CloseSend())
			}
			if err != nil {
				t.Error(err)
				return
			}
			first, err := x.Recv()
			if err != nil {
				t.Error(err)
				return
			}
			c.begun.Add(1)
			rest, told, err := readToEnd(x)
			if got := textOf(first) + rest; got != expectedText("llama", text, c.tokens) || told != "" || !errors.Is(err, io.EOF) {
				t.Errorf("%d: %q %s %v", i, got, told, err)
			}
			if len(x.Trailer().Get(proxy.ResumedHeader)) > 0 {
				c.resumed.Add(1)
			}
		})
	}
	rhumbtest.Eventually(t, testTimeout, func() bool { return int(c.begun.Load()) == streams }, "all streams have begun")
}

// inFlightOn is how many requests a pod has.
func inFlightOn(p *tritontest.Pod) int { return int(p.Stats("llama").InFlight) }

// TestGRPCSurvivesPodLoss checks that gRPC streams finish on a pod that shuts
// down, and resume transparently if it crashes or hangs.
func TestGRPCSurvivesPodLoss(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		goes func(*testing.T, *site) // takes down the first pod
		move bool                    // its streams should move to another pod
	}{
		"crash": {func(_ *testing.T, s *site) { s.pods[0].Crash() }, true},
		"hang": {func(t *testing.T, s *site) {
			s.pods[0].Hang(true)
			rhumbtest.Eventually(t, testTimeout, func() bool { return inFlightOn(s.pods[1])+inFlightOn(s.pods[2]) == 24 }, "its streams have left")
		}, true},
		"drain": {func(t *testing.T, s *site) {
			ended := make(chan error, 1)
			go func() { ended <- s.pods[0].Shutdown(context.WithoutCancel(t.Context())) }()
			t.Cleanup(func() {
				if err := <-ended; err != nil {
					t.Errorf("the pod's shutdown: %v", err)
				}
			})
			rhumbtest.Eventually(t, testTimeout, func() bool { return refused(s.pods[0].GRPCAddr()) }, "it takes no more calls")
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := newMembers(t)
			m.slots = 16
			o, pods := m.options("eu-west", "llama")
			o.resumes(t)
			s := m.start(o, pods)
			all := &streamGroup{site: s, tokens: 60}
			s.slow(true)
			all.sendRequests(24)
			had := inFlightOn(pods[0])
			c.goes(t, s)
			// New calls go to a healthy pod.
			x := s.openGRPCStream()
			if err := errors.Join(x.Send(streamRequest("llama", "new", "new", 2)), x.CloseSend()); err != nil {
				t.Fatal(err)
			}
			s.slow(false)
			if got, told, err := readToEnd(x); got != expectedText("llama", "new", 2) || told != "" || !errors.Is(err, io.EOF) {
				t.Errorf("a new call: %q %s %v", got, told, err)
			}
			all.all.Wait()
			if n := int(all.resumed.Load()); had == 0 || c.move && n != had || !c.move && n > 0 {
				t.Errorf("%d streams were on the pod that went, and %d have moved", had, n)
			}
			if name == "hang" {
				pods[0].Hang(false)
			}
		})
	}
}

// TestGRPCSpillover checks that gRPC spills over by HTTP/2, with and
// without TLS.
func TestGRPCSpillover(t *testing.T) {
	t.Parallel()
	pair, trust := webPair(t)
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			m := newMembers(t)
			o, pods := m.options("eu-west", "llama")
			if o.Endpoints[0].Scheme = scheme; scheme == "https" {
				o.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
			}
			eu := m.start(o, pods)
			o, pods = m.options("us-east", "mistral")
			o.SpillTLS = trust.Clone()
			o.resumes(t)
			us := m.start(o, pods)
			row := spillRowFrom("us-east", "llama", eu.target(8))
			row.Table = 1
			m.sends(us, row)
			x := us.openGRPCStream()
			for i := range 3 {
				text := fmt.Sprint("turn ", i)
				if err := x.Send(streamRequest("llama", "1", text, 4)); err != nil {
					t.Fatal(err)
				}
				var got strings.Builder
				for range 4 {
					r, err := x.Recv()
					if err != nil {
						t.Fatal(err)
					}
					got.WriteString(textOf(r))
				}
				if got.String() != expectedText("llama", text, 4) {
					t.Errorf("turn %d: %q", i, got.String())
				}
			}
			if h, err := x.Header(); err != nil || !slices.Equal(h.Get(proxy.RegionHeader), []string{"eu-west"}) {
				t.Errorf("it was answered by %v, %v", h, err)
			}
			if err := x.CloseSend(); err != nil {
				t.Fatal(err)
			}
			if r, err := x.Recv(); !errors.Is(err, io.EOF) {
				t.Errorf("it ended with %v, %v", r, err)
			}
		})
	}
}

// TestGRPCSkipsHTTP1Peers checks that gRPC does not spill over to a peer
// that supports only HTTP/1.1.
func TestGRPCSkipsHTTP1Peers(t *testing.T) {
	t.Parallel()
	pair, trust := webPair(t)
	for _, scheme := range []string{"http", "https"} {
		t.Run(scheme, func(t *testing.T) {
			t.Parallel()
			var posted atomic.Int64
			old := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.Method == http.MethodPost && r.URL.Path != proxy.ProbePath {
					posted.Add(1)
				}
				w.WriteHeader(http.StatusHTTPVersionNotSupported)
			}))
			old.Config.Protocols = new(http.Protocols)
			old.Config.Protocols.SetHTTP1(true)
			if scheme == "https" {
				old.TLS = &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12, NextProtos: []string{"http/1.1"}}
				old.StartTLS()
			} else {
				old.Start()
			}
			t.Cleanup(old.Close)
			m := newMembers(t)
			o, pods := m.options("us-east", "mistral")
			o.SpillTLS = trust.Clone()
			us := m.start(o, pods)
			at := netip.MustParseAddrPort(old.Listener.Addr().String())
			row := spillRowFrom("us-east", "llama", core.SpillTarget{
				Region: "eu-west", Endpoint: core.Endpoint{Scheme: scheme, Host: at.Addr().String(), Port: at.Port()}, Budget: core.Slots(8),
			})
			row.Table = 1
			m.sends(us, row)
			ctx := metadata.AppendToOutgoingContext(t.Context(), "rhumb-max-wait", "0.3")
			if _, err := us.grpcClient(nil).ModelInfer(ctx, streamRequest("llama", "1", "hi", 1)); status.Code(err) != codes.Unavailable {
				t.Errorf("client got %v", err)
			}
			if n := posted.Load(); n > 0 {
				t.Errorf("it was sent by HTTP/1.1 %d times", n)
			}
		})
	}
}
