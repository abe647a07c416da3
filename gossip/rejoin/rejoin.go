// Package rejoin heals partitions by continually trying to join seeds and failed members.
package rejoin

import (
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// joinInterval is the minimum interval between rounds of join attempts. A random delay of up to
	// jitter is added, so that members do not all join at once when a partition heals. The attempts are
	// needed because memberlist stops contacting dead members, and so cannot heal a partition itself.
	joinInterval = 2 * time.Second
	jitter       = time.Second
	// seedsEvery is how often seed names are re-resolved, and how long a seed is skipped after a
	// successful join.
	seedsEvery = 15 * time.Second
	// startupSyncPeriod is how long after starting a member also exchanges state with a random live
	// peer in each round. Members that start together join a seed before the seed knows the others, and
	// memberlist's join broadcasts can be lost or overwritten in its queue. Without the extra
	// exchanges, 6 members took 30 s to find each other in one of 20 runs; with them, it took at most 3
	// s.
	startupSyncPeriod = 15 * time.Second
	// maxJoins is the number of concurrent join attempts. One success reveals all other members,
	// so a few suffice, and an unresponsive address does not block the rest.
	maxJoins = 4
	// lookupTimeout bounds the lookup of one seed's name.
	lookupTimeout = 2 * time.Second
	// isolationWarnAfter is how long a member may be without any peer before it logs a warning. It is
	// longer than the normal gaps: up to 3 s at startup, and about 10 s while a director's pod is
	// replaced.
	isolationWarnAfter = 15 * time.Second
	// isolationWarnInterval is the interval between repeated isolation warnings.
	isolationWarnInterval = 5 * time.Minute
)

// maxJoined caps the number of remembered join times.
const maxJoined = 4096

// Options configures a Loop.
type Options struct {
	// Seeds returns the members to join as "host:port". It may be nil.
	Seeds func() []string
	// Members returns the addresses of live and failed peers, excluding those that left
	// gracefully.
	Members func() (alive, missing []netip.AddrPort)
	// Alone reports whether no peer is connected by any transport.
	Alone func() bool
	// Back delivers peers that have become reachable again and should be joined immediately.
	Back <-chan netip.AddrPort
	// Self is the local member's address.
	Self netip.AddrPort
	// Join exchanges state with the member at an address. It must enforce its own timeout.
	Join func(netip.AddrPort) error
	Now  func() time.Time
	Log  *slog.Logger
}

// Loop retries joins. Create it with [New] and call [Loop.Run] once.
type Loop struct {
	opts     Options
	resolver *net.Resolver

	resolvedAt time.Time                    // when names were last looked up
	byName     map[string][]netip.AddrPort  // last resolved addresses of each named seed
	joined     map[netip.AddrPort]time.Time // when an address was last joined

	alone  time.Time // start of the current isolation, or zero
	warned time.Time // time of the last isolation warning

	reached atomic.Bool

	mu      sync.Mutex
	err     error                   // most recent join error
	joining map[netip.AddrPort]bool // joins in progress
	wg      sync.WaitGroup
}

// New returns a Loop that has not been started.
func New(o Options) *Loop {
	return &Loop{
		opts: o, resolver: net.DefaultResolver,
		byName: map[string][]netip.AddrPort{}, joined: map[netip.AddrPort]time.Time{}, joining: map[netip.AddrPort]bool{},
	}
}

// Run retries joins until ctx is canceled, then waits for attempts in progress.
func (r *Loop) Run(ctx context.Context) {
	defer r.wg.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	settled := r.opts.Now().Add(startupSyncPeriod)
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-r.opts.Back:
			//  This join ignores the maxJoins limit, because attempts that started during the partition
			// may still be hanging and using up that limit.
			r.wg.Go(func() { r.join(a) })
			continue
		case <-timer.C:
		}
		missing := r.missing(ctx)
		unresolved := slices.ContainsFunc(slices.Collect(maps.Values(r.byName)), func(a []netip.AddrPort) bool { return len(a) == 0 })
		r.reached.Store(len(missing) == 0 && !unresolved)
		r.warnIfIsolated(missing)
		r.startJoins(missing)
		if r.opts.Now().Before(settled) {
			r.startJoins(r.anyAlive())
		}
		timer.Reset(joinInterval + rand.N(jitter))
	}
}

// Reached reports whether the last round found all seeds and known members reachable.
func (r *Loop) Reached() bool { return r.reached.Load() }

// warnIfIsolated logs a warning if peers are expected but none is reachable. Otherwise a member with
// the wrong key would retry silently forever.
func (r *Loop) warnIfIsolated(missing []netip.AddrPort) {
	now := r.opts.Now()
	switch {
	case !r.opts.Alone():
		if !r.warned.IsZero() {
			r.opts.Log.Info("gossip connectivity restored")
		}
		r.alone, r.warned = time.Time{}, time.Time{}
	case len(missing) == 0: // no peers are expected
		r.alone = time.Time{}
	case r.alone.IsZero():
		r.alone = now
	case now.Sub(r.alone) >= isolationWarnAfter && now.Sub(r.warned) >= isolationWarnInterval:
		r.warned = now
		r.mu.Lock()
		defer r.mu.Unlock()
		r.opts.Log.Warn("no gossip peer is reachable; check the gossip key and that the peers' ports accept TCP and UDP from this host", "tried", missing, "err", r.err)
	}
}

// missing returns the addresses of seeds and known members that are not alive. A recently joined seed
// is left out even if no live member has its address, because the seed may be a load balancer in front
// of members with other addresses.
func (r *Loop) missing(ctx context.Context) []netip.AddrPort {
	now := r.opts.Now()
	want := map[netip.AddrPort]bool{}
	for _, a := range r.seeds(ctx, now) {
		if now.Sub(r.joinedAt(a)) > seedsEvery {
			want[a] = true
		}
	}
	alive, missing := r.opts.Members()
	for _, a := range missing {
		want[a] = true
	}
	for _, a := range alive {
		delete(want, a)
	}
	delete(want, r.opts.Self)
	return slices.Collect(maps.Keys(want))
}

// seeds resolves the seeds. A name that fails to resolve keeps its previous addresses.
func (r *Loop) seeds(ctx context.Context, now time.Time) []netip.AddrPort {
	if r.opts.Seeds == nil {
		return nil
	}
	again := r.resolvedAt.IsZero() || now.Sub(r.resolvedAt) >= seedsEvery
	if again {
		r.resolvedAt = now
	}
	seeds := r.opts.Seeds()
	maps.DeleteFunc(r.byName, func(name string, _ []netip.AddrPort) bool { return !slices.Contains(seeds, name) })
	var out []netip.AddrPort
	for _, s := range seeds {
		if a, err := netip.ParseAddrPort(s); err == nil {
			out = append(out, netip.AddrPortFrom(a.Addr().Unmap(), a.Port()))
			continue
		}
		if _, known := r.byName[s]; again || !known {
			r.lookup(ctx, s)
		}
		out = append(out, r.byName[s]...)
	}
	return out
}

func (r *Loop) lookup(ctx context.Context, seed string) {
	if _, known := r.byName[seed]; !known {
		r.byName[seed] = nil
	}
	host, portText, err := net.SplitHostPort(seed)
	port, portErr := strconv.ParseUint(portText, 10, 16)
	if err != nil || portErr != nil {
		r.opts.Log.Warn("invalid gossip seed, want host:port", "seed", seed)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := r.resolver.LookupNetIP(ctx, "ip", host)
	if err != nil || len(addrs) == 0 {
		r.opts.Log.Info("failed to resolve gossip seed", "seed", seed, "err", err)
		return
	}
	found := make([]netip.AddrPort, 0, len(addrs))
	for _, a := range addrs {
		found = append(found, netip.AddrPortFrom(a.Unmap(), uint16(port)))
	}
	r.byName[seed] = found
}

// anyAlive returns the address of one random live peer, if any.
func (r *Loop) anyAlive() []netip.AddrPort {
	alive, _ := r.opts.Members()
	if len(alive) == 0 {
		return nil
	}
	return alive[rand.IntN(len(alive)):][:1]
}

// startJoins starts up to maxJoins concurrent joins to randomly chosen addresses.
func (r *Loop) startJoins(missing []netip.AddrPort) {
	rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range missing {
		if len(r.joining) >= maxJoins {
			return
		}
		if !r.joining[a] {
			r.joining[a] = true
			r.wg.Go(func() { r.join(a) })
		}
	}
}

func (r *Loop) join(a netip.AddrPort) {
	err := r.opts.Join(a)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.joining, a)
	if err != nil {
		r.err = err
		r.opts.Log.Debug("failed to join member", "addr", a, "err", err)
		return
	}
	if len(r.joined) >= maxJoined {
		clear(r.joined)
	}
	r.joined[a] = r.opts.Now()
}

func (r *Loop) joinedAt(a netip.AddrPort) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.joined[a]
}
