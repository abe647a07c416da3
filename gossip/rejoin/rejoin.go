// Package rejoin looks for members that should be there, for ever: seeds, and who
// was known and is not alive.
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
	"time"
)

const (
	// every is the least time between two looks for members, and jitter what is added at
	// random, so that thousands don't call at once when a partition heals. memberlist alone
	// never heals one: it does not talk to the dead.
	every  = 2 * time.Second
	jitter = time.Second
	// seedsEvery is the time between two lookups of seeds' names, which may have got new
	// addresses, and how long one that was joined is left alone.
	seedsEvery = 15 * time.Second
	// settling is how long a new member exchanges state with a random other one each
	// time, whoever is missing. Members that start at the same moment
	// join the same seed before it knows the others, and memberlist's broadcasts
	// of who came can be lost (its queue overwrites equal ones, and packets are
	// lost anyway): without this, 6 members that started together needed half a
	// minute of push/pulls to know each other in one of 20 runs, with it never
	// more than 3 s.
	settling = 15 * time.Second
	// maxJoins is how many members are tried at a time. One that answers brings
	// all others with it, so that a few random ones do, and a black hole holds up
	// only itself.
	maxJoins = 4
	// lookupTimeout bounds the lookup of one seed's name.
	lookupTimeout = 2 * time.Second
	// lonely is how long nobody is reached until an operator hears of it: members that start
	// together have each other within 3 s, and a director's pod takes ten to be replaced.
	lonely = 15 * time.Second
	// remind is how long until the operator hears of it again.
	remind = 5 * time.Minute
)

// maxJoined bounds what is remembered of addresses that were joined.
const maxJoined = 4096

// Options say who is looked for, and how.
type Options struct {
	// Seeds gives members to join, as "host:port"; nil is none.
	Seeds func() []string
	// Members are the addresses of the other members: those that are alive, and
	// those that should be. Of members that said goodbye nothing is expected.
	Members func() (alive, missing []netip.AddrPort)
	// Alone reports whether no other member is in touch, in whatever way.
	Alone func() bool
	// Back gives members that were out of reach and are to be joined at once.
	Back <-chan netip.AddrPort
	// Self is the own address.
	Self netip.AddrPort
	// Join exchanges state with whoever is at an address, and takes as long as that
	// takes at most.
	Join func(netip.AddrPort) error
	Now  func() time.Time
	Log  *slog.Logger
}

// Loop looks for members. Make it with [New], then [Loop.Run] it once.
type Loop struct {
	opts     Options
	resolver *net.Resolver

	looked time.Time                    // when names were last looked up
	byName map[string][]netip.AddrPort  // the last addresses of each seed that is a name
	joined map[netip.AddrPort]time.Time // when an address was last joined

	alone  time.Time // since when nobody is reached; zero if somebody is, or nobody is expected
	warned time.Time // when that was last said

	mu    sync.Mutex
	err   error                   // of the last attempt that failed
	under map[netip.AddrPort]bool // being tried
	wg    sync.WaitGroup
}

// New makes a loop and starts nothing.
func New(o Options) *Loop {
	return &Loop{
		opts: o, resolver: net.DefaultResolver,
		byName: map[string][]netip.AddrPort{}, joined: map[netip.AddrPort]time.Time{}, under: map[netip.AddrPort]bool{},
	}
}

// Run looks for members until ctx ends and the last attempt with it.
func (r *Loop) Run(ctx context.Context) {
	defer r.wg.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	settled := r.opts.Now().Add(settling)
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-r.opts.Back:
			r.wg.Go(func() { r.join(a) }) // beside those that may hang still, in a cut that is over
			continue
		case <-timer.C:
		}
		missing := r.missing(ctx)
		r.complain(missing)
		r.try(missing)
		if r.opts.Now().Before(settled) {
			r.try(r.anyAlive())
		}
		timer.Reset(every + rand.N(jitter))
	}
}

// complain tells the operator of a member that should be in a fleet and reaches nobody, which
// memberlist keeps to itself: with a wrong key it would try for ever in silence.
func (r *Loop) complain(missing []netip.AddrPort) {
	now := r.opts.Now()
	switch {
	case !r.opts.Alone():
		if !r.warned.IsZero() {
			r.opts.Log.Info("gossip connectivity restored")
		}
		r.alone, r.warned = time.Time{}, time.Time{}
	case len(missing) == 0: // nobody is expected
		r.alone = time.Time{}
	case r.alone.IsZero():
		r.alone = now
	case now.Sub(r.alone) >= lonely && now.Sub(r.warned) >= remind:
		r.warned = now
		r.mu.Lock()
		defer r.mu.Unlock()
		r.opts.Log.Warn("no gossip peer is reachable; check the gossip key and that the peers' ports accept TCP and UDP from this host", "tried", missing, "err", r.err)
	}
}

// missing gives the addresses of seeds and known members that are not alive. A
// seed that was joined is not tried again soon even if no member has its address:
// it may be a load balancer's.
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

// seeds gives the seeds' addresses. A name that can't be looked up keeps those
// it had.
func (r *Loop) seeds(ctx context.Context, now time.Time) []netip.AddrPort {
	if r.opts.Seeds == nil {
		return nil
	}
	again := r.looked.IsZero() || now.Sub(r.looked) >= seedsEvery
	if again {
		r.looked = now
	}
	var out []netip.AddrPort
	for _, s := range r.opts.Seeds() {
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

// anyAlive gives the address of a random other member that is alive, if any.
func (r *Loop) anyAlive() []netip.AddrPort {
	alive, _ := r.opts.Members()
	if len(alive) == 0 {
		return nil
	}
	return alive[rand.IntN(len(alive)):][:1]
}

// try joins a few of the missing, each in its own goroutine; the transport
// bounds how long that takes.
func (r *Loop) try(missing []netip.AddrPort) {
	rand.Shuffle(len(missing), func(i, j int) { missing[i], missing[j] = missing[j], missing[i] })
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range missing {
		if len(r.under) >= maxJoins {
			return
		}
		if !r.under[a] {
			r.under[a] = true
			r.wg.Go(func() { r.join(a) })
		}
	}
}

func (r *Loop) join(a netip.AddrPort) {
	err := r.opts.Join(a)
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.under, a)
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
