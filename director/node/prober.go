package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/director"
	"github.com/rhumb-lb/rhumb/director/controller"
	"github.com/rhumb-lb/rhumb/director/internal/addresses"
	"github.com/rhumb-lb/rhumb/director/internal/probeclient"
	"github.com/rhumb-lb/rhumb/gossip/challenge"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/gossip/wire"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

var errNotAgent = errors.New("the response is not from a fleet agent; check that the region's load balancer forwards " + challenge.Path + " to the agents")

var errOwnExpired = errors.New("this director's certificate has expired, so it cannot ask for a status")

var errNoAddress = errors.New("the endpoint has no address yet")

// prober probes every region's first endpoint, at one of the addresses that clients are given. It asks for the region's
// statuses only if [controller.NeedsStatus], and handles them as if they had arrived by gossip.
type prober struct {
	client    *probeclient.Client
	addresses *addresses.Monitor
	member    member
	signer    *fleet.TokenVerifier
	now       func() time.Time
	log       *slog.Logger
	results   *prometheus.CounterVec
	wake      func() // called when a result may change a region's health

	mu       sync.Mutex
	findings controller.Findings       // guarded by mu
	last     map[core.RegionID]outcome // guarded by mu
	// signed holds, by region, when the last signed probe began, unless a probe has failed since. It is guarded by mu.
	signed map[core.RegionID]time.Time
	// above holds, by region, the epoch (restart counter) and version that an agent must exceed for its statuses to be
	// accepted. It is set if the agent responded with an older epoch, is sent in the next probe, and is guarded by mu.
	above map[core.RegionID]*challenge.Mark
}

// member is the part of the gossip node that the prober uses.
type member interface {
	Identity() *fleet.Identity
	Snapshot() core.Snapshot
	Roster(core.RosterID) []byte
	RegionExpiry(core.RegionID) time.Time
	SilencedByExpiry(core.RegionID) bool
	KeepRegion(core.RegionID)
	Hear(by *fleet.Cert, account *wire.State, at time.Time) (behind *challenge.Mark)
}

func (o *Options) prober(as member, client *probeclient.Client, monitor *addresses.Monitor, log *slog.Logger, results *prometheus.CounterVec, wake func()) *prober {
	p := &prober{
		client: client, addresses: monitor, member: as, signer: fleet.NewTokenVerifier(o.Gossip.Roots), now: o.Now, log: log, results: results, wake: wake,
		findings: controller.Findings{}, last: map[core.RegionID]outcome{}, signed: map[core.RegionID]time.Time{}, above: map[core.RegionID]*challenge.Mark{},
	}
	client.Broken = p.recordBreak
	return p
}

// recordBreak notes that an endpoint has closed its connection without notice.
func (p *prober) recordBreak(at core.Endpoint) {
	news := false
	p.mu.Lock()
	for id, last := range p.last {
		if last.endpoint == at.URL() {
			news = p.findings.Of(id).RecordBreak() || news
		}
	}
	p.mu.Unlock()
	if news {
		p.wake()
	}
}

// all returns the probe results of every region. If no address of a failing region works, the failed address
// checks count as failed probes too, which takes the region out of service sooner.
func (p *prober) all() []director.Probe {
	p.mu.Lock()
	defer p.mu.Unlock()
	all := p.findings.Probes()
	for i := range all {
		all[i].Expired = p.last[all[i].Region].expired
		if all[i].Failed > 1 { // one failure may be a lost packet
			all[i].Failed += p.addresses.Summary(all[i].Region).Failures
		}
	}
	return all
}

// run probes each region every [controller.ProbeEvery] until ctx is canceled. Probes overlap; otherwise an unresponsive
// region would be probed only every 1.2 s.
func (p *prober) run(ctx context.Context, regionsOf func() []core.Region) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	for range wakeup.Every(ctx, controller.ProbeEvery) {
		all := regionsOf()
		p.forget(all)
		for _, r := range all {
			if len(r.Endpoints) > 0 {
				wg.Go(func() { p.probe(ctx, &r) })
			}
		}
	}
	return nil
}

// forget drops the state of regions that are not in all.
func (p *prober) forget(all []core.Region) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.findings.Keep(all)
	for id := range p.last {
		if p.findings[id] == nil {
			delete(p.last, id)
			delete(p.signed, id)
			delete(p.above, id)
			p.results.DeletePartialMatch(prometheus.Labels{"region": string(id)})
		}
	}
}

func (p *prober) probe(ctx context.Context, r *core.Region) {
	began := p.now()
	var got outcome
	var err error
	if p.needsStatus(r, began) {
		got.reply, err = p.fetchStatus(ctx, r)
		got.unsigned = p.probeUnsigned(ctx, r, got.reply, err)
		got.expired = got.reply != controller.Account && p.hasExpiredAlone(r.ID)
	} else {
		got, err = p.checkLiveness(ctx, r)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return // shutting down, so not a probe failure
	}
	p.record(r, began, got, err)
}

func (p *prober) needsStatus(r *core.Region, now time.Time) bool {
	p.mu.Lock()
	signed := p.signed[r.ID]
	p.mu.Unlock()
	return controller.NeedsStatus(p.member.Snapshot(), r, signed, now)
}

// get sends a request to the region's next address. Status 200 saves a check of that address.
func (p *prober) get(ctx context.Context, r *core.Region, path string) ([]byte, addresses.Result) {
	began, addr := p.now(), p.addresses.Next(r.ID, r.Endpoints[0])
	if !addr.IsValid() {
		return nil, addresses.Result{Err: errNoAddress}
	}
	body, result := p.client.Get(ctx, r.Endpoints[0], addr, path)
	if result.Status == http.StatusOK {
		p.addresses.Passed(r.ID, r.Endpoints[0], addr, began)
	}
	return body, result
}

// checkLiveness probes a region whose statuses are fresh, so that any response will do.
func (p *prober) checkLiveness(ctx context.Context, r *core.Region) (outcome, error) {
	switch _, result := p.get(ctx, r, probeclient.LivePath); {
	case result.Err != nil:
		return outcome{reply: controller.Silence}, result.Err
	case result.Status >= http.StatusInternalServerError:
		return outcome{reply: controller.Stranger}, fmt.Errorf("%s got HTTP %d", probeclient.LivePath, result.Status)
	default:
		return outcome{reply: controller.Stranger, live: true}, nil
	}
}

// fetchStatus probes a region once and passes the verified status to gossip. The error explains any outcome other
// than [controller.Account].
func (p *prober) fetchStatus(ctx context.Context, r *core.Region) (controller.Reply, error) {
	if p.now().After(p.member.Identity().Cert.NotAfter) { // agents would refuse and log each signed probe
		got, err := p.checkLiveness(ctx, r)
		return got.reply, cmp.Or(err, errOwnExpired)
	}
	p.mu.Lock()
	above := p.above[r.ID]
	p.mu.Unlock()
	question, token := challenge.Question{Region: r.ID, Above: above, Roster: p.missingRoster(r)}.Sign(p.member.Identity())
	answer, result := p.get(ctx, r, challenge.Path+"?nonce="+token)
	switch {
	case result.Err != nil:
		return controller.Silence, result.Err
	case result.Status != http.StatusOK:
		return controller.Stranger, errNotAgent
	}
	by, account, err := question.Open(answer, p.signer, p.now())
	if err != nil {
		return controller.Stranger, err
	}
	behind := p.member.Hear(by, account, p.now())
	p.mu.Lock()
	defer p.mu.Unlock()
	p.above[r.ID] = behind
	return controller.Account, nil
}

// missingRoster returns the roster of a region's latest status if gossip has not delivered it.
func (p *prober) missingRoster(r *core.Region) (id core.RosterID) {
	for _, report := range p.member.Snapshot().Reports {
		if report.Status.Region == r.ID && !report.Heard.Before(r.Heard) && p.member.Roster(report.Status.Roster) == nil {
			id = report.Status.Roster
		}
	}
	return id
}

// outcome holds the probe details whose change is logged. The reply alone would not show that a failing gateway
// has moved or now has an untrusted certificate.
type outcome struct {
	endpoint  string
	reply     controller.Reply
	untrusted bool
	refused   bool
	unsigned  bool // the region passed an unsigned probe; see probeUnsigned
	expired   bool // see hasExpiredAlone
	live      bool // the region passed a probe that asked for no status; see checkLiveness
}

// label returns the outcome's name in metrics.
func (o outcome) label() string {
	if o.live {
		return "live"
	}
	return o.reply.String()
}

// record updates metrics and results, and wakes the planner if needed.
func (p *prober) record(r *core.Region, began time.Time, now outcome, err error) {
	p.results.WithLabelValues(string(r.ID), now.label()).Inc()
	var certificate *tls.CertificateVerificationError
	now.endpoint, now.untrusted, now.refused = r.Endpoints[0].URL(), errors.As(err, &certificate), errors.Is(err, syscall.ECONNREFUSED)
	news, changed := p.count(r, began, now)
	if changed && err != nil {
		p.log.Info("probe of region endpoint failed", "region", r.ID, "endpoint", now.endpoint, "reply", now.reply, "error", err)
	}
	if news {
		p.wake()
	}
}

// count stores an outcome and reports whether it may change the region's health and whether it differs from the
// last.
func (p *prober) count(r *core.Region, began time.Time, now outcome) (news, changed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = p.last[r.ID] != now
	p.last[r.ID] = now
	if now.reply == controller.Account {
		p.signed[r.ID] = began
	} else if !now.live {
		delete(p.signed, r.ID)
	}
	if now.refused {
		return p.findings.Of(r.ID).RecordRefusal(began), changed
	}
	reply := now.reply
	switch checks := p.addresses.Summary(r.ID); {
	case reply == controller.Silence && checks.NoRoute:
		reply = controller.Stranger // this director cannot probe the region, so a fresh status must suffice
	case reply == controller.Stranger && checks.Stopped:
		reply = controller.Silence // the load balancer responds, but no longer reaches the agents
	}
	return p.findings.Of(r.ID).Record(began, now.unsigned || reply.Counts(began.Sub(r.Heard))), changed
}
