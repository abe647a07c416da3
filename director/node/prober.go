package node

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/mind"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/regions"
)

// maxReply limits the bytes read for a probe response, allowing for headers and chunk framing added by proxies.
const maxReply = 2*challenge.MaxAnswer + 16<<10

var errNotAgent = errors.New("the response is not from a fleet agent; check that the region's load balancer forwards " + challenge.Path + " to the agents")

// prober probes every region's endpoint. Each probe uses a new connection, because an old one can outlive its
// listener. The status in a response is handled as if it had arrived by gossip.
type prober struct {
	dial    dialFunc
	tls     *tls.Config // nil trusts the system's roots
	member  member
	signer  *fleet.TokenVerifier
	now     func() time.Time
	log     *slog.Logger
	results *prometheus.CounterVec
	wake    func() // called when a result may change a region's health

	mu       sync.Mutex
	findings mind.Findings                  // guarded by mu
	last     map[regions.ID]outcome         // guarded by mu
	above    map[regions.ID]*challenge.Mark // version mark to send in the next probe; guarded by mu
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// member is the part of the gossip node that the prober uses.
type member interface {
	Identity() *fleet.Identity
	Hear(by *fleet.Cert, account *wire.State, at time.Time) (behind *challenge.Mark)
}

func (o *Options) prober(as member, log *slog.Logger, results *prometheus.CounterVec, wake func()) *prober {
	return &prober{
		dial: o.Dial, tls: o.ProbeTLS, member: as, signer: fleet.NewTokenVerifier(o.Gossip.Roots), now: o.Now, log: log, results: results, wake: wake,
		findings: mind.Findings{}, last: map[regions.ID]outcome{}, above: map[regions.ID]*challenge.Mark{},
	}
}

// all returns the probe results of every region.
func (p *prober) all() []director.Probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.findings.Probes()
}

// run probes each region every [mind.ProbeEvery] until ctx is canceled. Probes overlap; otherwise an unresponsive
// region would be probed only every 1.2 s.
func (p *prober) run(ctx context.Context, regionsOf func() []regions.Region) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	tick := time.NewTicker(mind.ProbeEvery)
	defer tick.Stop()
	for {
		all := regionsOf()
		p.forget(all)
		for _, r := range all {
			if len(r.Endpoints) > 0 {
				wg.Go(func() { p.probe(ctx, &r) })
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// forget drops the state of regions that are not in all.
func (p *prober) forget(all []regions.Region) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.findings.Keep(all)
	for id := range p.last {
		if p.findings[id] == nil {
			delete(p.last, id)
			delete(p.above, id)
		}
	}
}

func (p *prober) probe(ctx context.Context, r *regions.Region) {
	began := p.now()
	ctx, cancel := context.WithTimeout(ctx, mind.ProbeTimeout)
	defer cancel()
	reply, err := p.fetchStatus(ctx, r)
	if errors.Is(ctx.Err(), context.Canceled) {
		return // shutting down, so not a probe failure
	}
	p.record(r, began, reply, err)
}

// fetchStatus probes a region once and passes the verified status to gossip. The error explains any outcome other
// than [mind.Account].
func (p *prober) fetchStatus(ctx context.Context, r *regions.Region) (mind.Reply, error) {
	p.mu.Lock()
	above := p.above[r.ID]
	p.mu.Unlock()
	question, token := challenge.Ask(p.member.Identity(), r.ID, above)
	answer, err := p.get(ctx, r.Endpoints[0], challenge.Path+"?nonce="+token)
	switch {
	case errors.Is(err, errNotAgent):
		return mind.Stranger, err
	case err != nil:
		return mind.Silence, err
	}
	by, account, err := question.Open(answer, p.signer, p.now())
	if err != nil {
		return mind.Stranger, err
	}
	behind := p.member.Hear(by, account, p.now())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.above[r.ID] = behind
	return mind.Account, nil
}

// get returns the response body, or errNotAgent if the status is not 200. It avoids http.Transport, which keeps
// dialing after cancellation and would pile up two minutes of dials to an unresponsive region.
func (p *prober) get(ctx context.Context, at regions.Endpoint, path string) ([]byte, error) {
	conn, err := p.connect(ctx, at)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	// A past deadline interrupts pending reads and writes.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	if at.Scheme == "https" {
		trust := &tls.Config{}
		if p.tls != nil {
			trust = p.tls.Clone()
		}
		trust.ServerName = at.Host
		conn = tls.Client(conn, trust)
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, at.URL()+path, nil)
	if err != nil {
		return nil, err
	}
	req.Close = true
	if err := req.Write(conn); err != nil {
		return nil, fmt.Errorf("send the probe: %w", err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(conn, maxReply)), req)
	if err != nil {
		return nil, fmt.Errorf("read the probe response: %w", err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode != http.StatusOK {
		return nil, errNotAgent
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, challenge.MaxAnswer+1))
	if err != nil {
		return nil, fmt.Errorf("read the probe response: %w", err)
	}
	return answer, nil
}

// connect dials an endpoint, falling back to its advertised addresses if the name does not resolve. Names in the
// directors' own zone do not resolve until it is delegated.
func (p *prober) connect(ctx context.Context, at regions.Endpoint) (net.Conn, error) {
	conn, err := p.dial(ctx, "tcp", at.HostPort())
	var unknown *net.DNSError
	if !errors.As(err, &unknown) {
		return conn, err
	}
	for _, addr := range at.Addrs {
		if conn, err = p.dial(ctx, "tcp", netip.AddrPortFrom(addr, at.Port).String()); err == nil {
			return conn, nil
		}
	}
	return nil, err
}

// outcome holds the probe details whose change is logged. The reply alone would not show that a failing gateway
// has moved or now has an untrusted certificate.
type outcome struct {
	endpoint  string
	reply     mind.Reply
	untrusted bool
}

// record updates metrics and results, and wakes the planner if needed.
func (p *prober) record(r *regions.Region, began time.Time, reply mind.Reply, err error) {
	p.results.WithLabelValues(string(r.ID), reply.String()).Inc()
	var certificate *tls.CertificateVerificationError
	now := outcome{endpoint: r.Endpoints[0].URL(), reply: reply, untrusted: errors.As(err, &certificate)}
	news, changed := p.count(r, began, now)
	if changed && err != nil {
		p.log.Info("probe of region endpoint failed", "region", r.ID, "endpoint", now.endpoint, "reply", reply, "error", err)
	}
	if news {
		p.wake()
	}
}

// count stores an outcome and reports whether it may change the region's health and whether it differs from the
// last.
func (p *prober) count(r *regions.Region, began time.Time, now outcome) (news, changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = p.last[r.ID] != now
	p.last[r.ID] = now
	return p.findings.Of(r.ID).Record(began, now.reply.Counts(began.Sub(r.Heard))), changed
}
