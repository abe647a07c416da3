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

// maxReply bounds what is read of a reply with its head, in bytes: somebody on the way may cut
// an answer into chunks, each with a head of its own.
const maxReply = 2*challenge.MaxAnswer + 16<<10

// errStranger is the error for a reply that can't be the region's.
var errStranger = errors.New("the response is not from a fleet agent; check that the region's load balancer forwards " + challenge.Path + " to the agents")

// prober asks the endpoints of all regions how these do, each by a request on a connection
// of its own: an old connection can outlive the listener that accepted it. What a region's
// agent says in answer is taken as if it had come by gossip.
type prober struct {
	dial    dialFunc
	tls     *tls.Config // nil trusts the system's roots
	member  member
	signer  *fleet.TokenVerifier
	now     func() time.Time
	log     *slog.Logger
	results *prometheus.CounterVec
	wake    func() // called after a result that may change a verdict

	mu       sync.Mutex
	findings mind.Findings                  // guarded by mu
	last     map[regions.ID]outcome         // guarded by mu
	above    map[regions.ID]*challenge.Mark // what the next question tells; guarded by mu
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// member is the director's part in gossip.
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

// all is what the probes say of every region so far.
func (p *prober) all() []director.Probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.findings.Probes()
}

// run probes each region that regionsOf names, every [mind.ProbeEvery], until ctx ends.
// A probe does not wait for the one before it: a dark region would else be
// probed only every 1.2 s. What is known of a region ends with the region.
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

// forget drops what is known of regions that are not there any more.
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
	reply, err := p.ask(ctx, r)
	if errors.Is(ctx.Err(), context.Canceled) {
		return // the director stops: no finding
	}
	p.record(r, began, reply, err)
}

// ask asks a region once and takes what it says. The error says why it is not the region's
// reply, if it is not.
func (p *prober) ask(ctx context.Context, r *regions.Region) (mind.Reply, error) {
	p.mu.Lock()
	above := p.above[r.ID]
	p.mu.Unlock()
	question, token := challenge.Ask(p.member.Identity(), r.ID, above)
	answer, err := p.get(ctx, r.Endpoints[0], challenge.Path+"?nonce="+token)
	switch {
	case errors.Is(err, errStranger):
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

// get gives the answer to a request, or errStranger if it is not 200. The exchange is written
// out, instead of through http.Transport, because that goes on connecting when a request is given
// up: a dark region would gather two minutes' worth of connections under way.
func (p *prober) get(ctx context.Context, at regions.Endpoint, path string) ([]byte, error) {
	conn, err := p.reach(ctx, at)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	// The past as a deadline ends reads and writes at once.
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
		return nil, errStranger
	}
	answer, err := io.ReadAll(io.LimitReader(resp.Body, challenge.MaxAnswer+1))
	if err != nil {
		return nil, fmt.Errorf("read the probe response: %w", err)
	}
	return answer, nil
}

// reach connects to an endpoint. One whose name can't be looked up is reached by the addresses that
// clients are given: a name in the directors' own zone leads nowhere until that is delegated to them.
func (p *prober) reach(ctx context.Context, at regions.Endpoint) (net.Conn, error) {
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

// outcome is what came of a probe, as far as a change of it is worth a line in the log: a gateway that
// is moved, or started with a certificate that nobody trusts, is as silent as it was before.
type outcome struct {
	endpoint  string
	reply     mind.Reply
	untrusted bool
}

// record counts what came of a probe.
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

// count counts an outcome, and reports that it is news for the mind, and that the last one was
// another.
func (p *prober) count(r *regions.Region, began time.Time, now outcome) (news, changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = p.last[r.ID] != now
	p.last[r.ID] = now
	return p.findings.Of(r.ID).Record(began, now.reply.Counts(began.Sub(r.Heard))), changed
}
