package balancers

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/rhumbtest"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
)

var rhumb = flag.String("rhumb", "", "the rhumb `binary`; without it the drill is skipped")

const (
	ttl           = 5 * time.Second // of the zone and of the load balancers' name
	withdrawLimit = 3 * time.Second
	observeFor    = 15 * time.Second
	clients       = 10
	startTimeout  = time.Minute
)

// TestDrill checks that dead addresses leave the answers within 3 s, and that errors end within a further TTL.
func TestDrill(t *testing.T) {
	if *rhumb == "" {
		t.Skip("run make suite NAME=drill-addresses")
	}
	for _, c := range []struct {
		name   string
		moveTo []netip.Addr // new addresses of the load balancers' name
		signal syscall.Signal
		dead   []netip.Addr
		want   []netip.Addr // the answer at the end
	}{
		{"addresses change", balancers[2:], syscall.SIGKILL, balancers[:2], balancers[2:]},
		{"one address is killed", nil, syscall.SIGKILL, balancers[:1], balancers[1:2]},
		{"one address hangs", nil, syscall.SIGSTOP, balancers[:1], balancers[1:2]},
		{"all addresses are killed", nil, syscall.SIGKILL, balancers[:2], []netip.Addr{usAddr}},
		{"all addresses hang", nil, syscall.SIGSTOP, balancers[:2], []netip.Addr{usAddr}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := startFleet(t)
			rhumbtest.Eventually(t, startTimeout, func() bool {
				addrs, _ := lookUp(t.Context())
				return slices.Equal(addrs, balancers[:2]) && generate(t.Context(), addrs[0]) == nil && generate(t.Context(), usAddr) == nil
			}, "both regions serve")

			var requests requestLog
			var all sync.WaitGroup
			ctx, stop := context.WithCancel(t.Context())
			for i := range clients {
				all.Go(func() { requests.runClient(ctx, i) })
			}
			client.Pause(ctx, ttl+time.Second)
			fault := time.Now()
			if c.moveTo != nil {
				f.records.Store(&c.moveTo)
			}
			for _, a := range c.dead {
				if _, err := f.balancers[a].Signal(c.signal, true); err != nil {
					t.Error(err)
				}
			}
			var answer []netip.Addr
			var withdrawn time.Duration
			for ; time.Since(fault) < observeFor; client.Pause(ctx, 20*time.Millisecond) {
				answer, _ = lookUp(ctx)
				if len(answer) == 0 || slices.ContainsFunc(answer, func(a netip.Addr) bool { return slices.Contains(c.dead, a) }) {
					withdrawn = time.Since(fault)
				}
			}
			stop()
			all.Wait()

			if len(requests.failed) == 0 {
				t.Fatal("the fault affected no request")
			}
			first, last := slices.MinFunc(requests.failed, time.Time.Compare), slices.MaxFunc(requests.failed, time.Time.Compare)
			t.Logf("withdrawn after %.1f s; %d of %d requests failed, the last one sent after %.1f s; answer %v",
				withdrawn.Seconds(), len(requests.failed), requests.sent, last.Sub(fault).Seconds(), answer)
			if withdrawn > withdrawLimit || last.Sub(fault) > withdrawLimit+ttl || !slices.Equal(answer, c.want) {
				t.Errorf("want at most %v and %v, and the answer %v", withdrawLimit, withdrawLimit+ttl, c.want)
			}
			if first.Before(fault.Add(-requestTimeout)) {
				t.Errorf("a request failed %v before the fault", fault.Sub(first))
			}
			if err := f.cluster.PollExit(); err != nil {
				t.Error(err)
			}
		})
	}
}

// requestLog counts the clients' requests.
type requestLog struct {
	mu     sync.Mutex
	sent   int
	failed []time.Time // when each failed request was sent
}

// runClient sends requests like the least forgiving client: it caches an answer for its whole TTL, picks one of
// its addresses at random and never retries. The clients start at even intervals over one TTL.
func (l *requestLog) runClient(ctx context.Context, i int) {
	random := rand.New(rand.NewPCG(uint64(i), 0))
	var addrs []netip.Addr
	var expires time.Time
	for client.Pause(ctx, ttl*time.Duration(i)/clients); ctx.Err() == nil; client.Pause(ctx, 100*time.Millisecond) {
		sent := time.Now()
		if sent.After(expires) {
			var life time.Duration
			addrs, life = lookUp(ctx)
			expires = sent.Add(life)
		}
		failed := len(addrs) == 0 || generate(ctx, addrs[random.IntN(len(addrs))]) != nil
		l.mu.Lock()
		if l.sent++; failed && ctx.Err() == nil {
			l.failed = append(l.failed, sent)
		}
		l.mu.Unlock()
	}
}

const requestTimeout = 2 * time.Second

// generate requests one token from the gateway at a, on a new connection.
func generate(ctx context.Context, a netip.Addr) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	url := fmt.Sprintf("http://%s/v2/models/llama/generate", netip.AddrPortFrom(a, gatewayPort))
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader(`{"text_input":"Hello","max_tokens":1}`))
	if err != nil {
		return err
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	if _, err = io.Copy(io.Discard, res.Body); err == nil && res.StatusCode != http.StatusOK {
		return fmt.Errorf("unexpected status %s", res.Status)
	}
	return err
}
