package discovery

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// pausePerHost lengthens the interval between lookups for each further name, which limits a source to 50 per second.
const pausePerHost = 20 * time.Millisecond

// lookupFunc has the signature of [net.Resolver.LookupNetIP].
type lookupFunc func(ctx context.Context, network, host string) ([]netip.Addr, error)

// target is a host name and the port at which its addresses are tried.
type target struct {
	host string
	port uint16
}

// addressesOf returns pointers to a pod's addresses.
func addressesOf(p *core.Pod) []*netip.AddrPort {
	return []*netip.AddrPort{&p.HTTP, &p.OpenAI, &p.GRPC, &p.Metrics}
}

// isUnresolved reports whether an address has only a port.
func isUnresolved(at *netip.AddrPort) bool { return !at.Addr().IsValid() && at.Port() != 0 }

// targetOf returns the name to resolve for a pod, if it has an address that consists of only a port.
func targetOf(p *core.Pod) (t target, named bool) {
	all := addressesOf(p)
	if i := slices.IndexFunc(all, isUnresolved); i >= 0 && p.Host != "" {
		return target{p.Host, all[i].Port()}, true
	}
	return t, false
}

// withAddress returns p with addr in each of its addresses that has only a port.
func withAddress(p core.Pod, addr netip.Addr) core.Pod {
	for _, at := range addressesOf(&p) {
		if isUnresolved(at) {
			*at = netip.AddrPortFrom(addr, at.Port())
		}
	}
	return p
}

// validateNamed is like [Validate], but also accepts pods that have a Host, and only a port in an address.
func validateNamed(pods []core.Pod) error {
	pods = slices.Clone(pods)
	for i := range pods {
		if t, named := targetOf(&pods[i]); named {
			pods[i] = withAddress(pods[i], netip.IPv6Loopback().WithZone(t.host)) // the zone tells hosts apart
		}
	}
	return Validate(pods)
}

// naming is the part of a source whose pods may have host names.
type naming struct {
	latest    atomic.Pointer[hostResolver]
	letsSleep atomic.Bool
}

func (n *naming) newResolver(journal *Journal, lookup lookupFunc, emit func([]core.Pod)) *hostResolver {
	r := &hostResolver{journal: journal, lookup: lookup, emit: emit, letsSleep: n.letsSleep.Load()}
	n.latest.Store(r)
	return r
}

// LetSleep keeps the source from connecting to an address that has worked, which could wake the pod. Call it before Run.
func (n *naming) LetSleep() { n.letsSleep.Store(true) }

// LeftOut returns the reason for each pod whose host name has not led to an address.
func (n *naming) LeftOut() map[core.PodID]string {
	r := n.latest.Load()
	if r == nil {
		return nil
	}
	return *cmp.Or(r.unresolved.Load(), new(map[core.PodID]string))
}

// hostResolver turns a source's pods that have host names into pods with addresses, and follows the names as they change.
// A name is one pod even if it has several addresses. If a lookup fails, the pod keeps its last address.
type hostResolver struct {
	journal *Journal
	lookup  lookupFunc
	emit    func([]core.Pod)
	workers sync.WaitGroup

	letsSleep  bool
	unresolved atomic.Pointer[map[core.PodID]string] // the error of each pod that has no address

	mu        sync.Mutex // guards the fields below, and is held while using journal and emit
	listed    []core.Pod
	listErr   error // why the source could not be read
	names     map[target]*followed
	emitted   []core.Pod
	hasListed bool
	begun     bool
}

// followed is the state of one name.
type followed struct {
	stop  context.CancelFunc
	tried bool
	addr  netip.Addr // invalid until a lookup succeeds
	err   error
}

// set replaces the listed pods. Their names are followed until ctx is canceled; the caller must then wait for r.workers.
func (r *hostResolver) set(ctx context.Context, pods []core.Pod) {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := map[target]*followed{}
	for i := range pods {
		t, named := targetOf(&pods[i])
		if !named || names[t] != nil {
			continue
		}
		if names[t] = r.names[t]; names[t] == nil {
			following, stop := context.WithCancel(ctx)
			f := &followed{stop: stop}
			names[t] = f
			r.workers.Go(func() { r.follow(following, t, f) })
		}
	}
	for t, f := range r.names {
		if names[t] == nil {
			f.stop()
		}
	}
	r.listed, r.names, r.hasListed = pods, names, true
	r.publishLocked()
}

// setListError records why the list of pods could not be read, or nil if it could.
func (r *hostResolver) setListError(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listErr = err
	r.publishLocked()
}

// follow looks up one name until ctx is canceled. Each name has its own goroutine, so a slow one delays no other.
func (r *hostResolver) follow(ctx context.Context, t target, f *followed) {
	var last choice
	for {
		found, err := r.resolve(ctx, t, last)
		if ctx.Err() != nil {
			return
		}
		last = found
		r.mu.Lock()
		f.tried, f.addr, f.err = true, found.addr, err
		r.publishLocked()
		pause := max(retryDelay, time.Duration(len(r.names))*pausePerHost)
		r.mu.Unlock()
		if !wakeup.Sleep(ctx, pause) {
			return
		}
	}
}

// publishLocked emits the pods that have addresses, if they have changed. It waits for the first lookup of each name,
// because a running pod would otherwise be missing for a moment after a reload.
func (r *hostResolver) publishLocked() {
	var pods []core.Pod
	var failed error
	complete := r.hasListed
	unresolved := map[core.PodID]string{}
	for _, p := range r.listed {
		t, named := targetOf(&p)
		if !named {
			pods = append(pods, p)
			continue
		}
		f := r.names[t]
		complete = complete && f.tried
		failed = cmp.Or(failed, f.err)
		if f.addr.IsValid() {
			pods = append(pods, withAddress(p, f.addr))
		} else if f.err != nil {
			unresolved[p.ID] = f.err.Error()
		}
	}
	r.unresolved.Store(&unresolved)
	if r.listErr != nil {
		r.journal.Wrong(r.listErr)
	} else {
		r.journal.Away(failed)
	}
	unavailable := len(pods) == 0 && failed != nil
	if !complete || unavailable || r.begun && equalPods(pods, r.emitted) {
		return
	}
	r.begun, r.emitted = true, pods
	r.journal.Found(len(pods))
	r.emit(clone(pods))
}

// choice is one of a host's addresses.
type choice struct {
	addr     netip.Addr
	accepted bool // it has accepted a connection
}

// resolve returns an address of the host, or current with an error. It prefers addresses that accept connections,
// because a server on localhost often listens on only one address family. The address in current is tried first, so that
// the pod keeps its address while that works.
func (r *hostResolver) resolve(ctx context.Context, t target, current choice) (choice, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := r.lookup(ctx, "ip", t.host)
	if err != nil {
		return current, err
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	if addrs = slices.DeleteFunc(addrs, netip.Addr.IsUnspecified); len(addrs) == 0 {
		return current, errors.New(t.host + " has no address that can be dialed")
	}
	if i := slices.Index(addrs, current.addr); i >= 0 {
		if r.letsSleep && current.accepted {
			return current, nil
		}
		addrs[0], addrs[i] = addrs[i], addrs[0]
	}
	if len(addrs) > 1 {
		dialer := net.Dialer{Timeout: retryDelay}
		for _, at := range withPort(addrs, t.port) {
			if conn, err := dialer.DialContext(ctx, "tcp", at.String()); err == nil {
				_ = conn.Close()
				return choice{addr: at.Addr(), accepted: true}, nil
			}
		}
	}
	return choice{addr: addrs[0]}, nil
}
