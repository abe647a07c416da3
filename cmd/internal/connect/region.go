package connect

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/placement/place"
	"github.com/rhumb-lb/rhumb/regions/proxy/link"
)

// HTTP/2 pings end a single silent connection. The health checks here cover connections that have no pings, which are
// HTTP/1.1, and tell all requests that a region is down and when it is back. A gateway answers both without its pods,
// so a slow model is never taken for a lost region.

const (
	livePath = "/v2/health/live"
	// watchFor is how long a region that is down is checked after a request last wanted it.
	watchFor = time.Minute
	// maxRegions bounds the regions that are remembered.
	maxRegions = 4096
)

var errSuspect = errors.New("a connection to it failed")

// region is what is known about one region.
type region struct {
	id          core.RegionID
	proxy       *Proxy
	endpoint    atomic.Pointer[core.Endpoint]
	geographies atomic.Pointer[[]string] // nil until a route has listed the region
	checks      *http.Client
	heard       atomic.Int64 // when a byte was last read, or the first running request began; see clock

	mu       sync.Mutex
	conns    map[*regionConn]struct{}
	running  int
	down     error         // why the region is not used, or nil
	wanted   time.Time     // when a request last asked whether it is down
	verdict  chan struct{} // closed when the check that was asked for has ended; nil if none was
	watching bool
	wake     chan struct{}
}

// epoch makes clock monotonic.
var epoch = time.Now()

// clock returns the time in a form that can be stored atomically.
func clock() int64 { return int64(time.Since(epoch)) }

func (p *Proxy) newRegion(id core.RegionID) *region {
	r := &region{id: id, proxy: p, conns: map[*regionConn]struct{}{}, wake: make(chan struct{}, 1)}
	r.checks = p.newClient(r.dial)
	return r
}

// within reports whether a restriction allows the region.
func (r *region) within(residency core.Residency) bool {
	labels := r.geographies.Load()
	return residency == "" || labels != nil && residency.Allows(r.id, *labels)
}

// isDown reports whether requests should avoid the region.
func (r *region) isDown() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down != nil {
		r.wanted = time.Now()
		r.watchLocked()
	}
	return r.down != nil
}

// failure returns why the region is down, or nil.
func (r *region) failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.down
}

// suspect takes the region out of use until a check has passed, and returns a channel that is closed after that check.
// It returns nil if the region is already known to be down.
func (r *region) suspect() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.down == nil {
		r.down, r.verdict, r.wanted = errSuspect, make(chan struct{}), time.Now()
		r.watchLocked()
		wakeup.Notify(r.wake)
	}
	return r.verdict
}

// lost reports whether the region is down, which it has checked if that is not yet known.
func (r *region) lost(ctx context.Context) bool {
	if checked := r.suspect(); checked != nil {
		select {
		case <-checked:
		case <-ctx.Done():
		}
	}
	err := r.failure()
	return err != nil && !errors.Is(err, errSuspect)
}

func (r *region) watchLocked() {
	if !r.watching {
		r.watching = true
		r.proxy.spawn(r.watch)
	}
}

// watch checks the region while it is silent with requests running, or down and wanted.
func (r *region) watch(ctx context.Context) {
	quiet := r.proxy.opts.RegionTimeout / 3
	for ctx.Err() == nil {
		r.mu.Lock()
		down := r.down != nil
		r.watching = r.running > 0 || down && time.Since(r.wanted) < watchFor
		watching := r.watching
		r.mu.Unlock()
		if !watching {
			return
		}
		pause := quiet - time.Duration(clock()-r.heard.Load())
		if down || pause <= 0 {
			began := time.Now()
			r.record(r.check(ctx))
			pause = quiet - time.Since(began)
		}
		select {
		case <-time.After(pause):
		case <-r.wake:
		case <-ctx.Done():
		}
	}
}

// check returns an error if the region's gateway does not respond. If the whole region is silent meanwhile, its
// connections are closed, which moves its requests.
func (r *region) check(ctx context.Context) error {
	timeout := r.proxy.opts.RegionTimeout / 2
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	began, heard := time.Now(), r.heard.Load()
	status, _, err := get(ctx, r.checks, r.endpoint.Load().URL()+livePath, 1<<10)
	switch {
	case err == nil && status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout:
		return fmt.Errorf("its health check got status %d", status)
	case err == nil, errors.Is(err, syscall.ECONNREFUSED): // a gateway that shuts down still finishes its requests
		return err
	case link.TimedOut(err) && (r.heard.Load() != heard || time.Since(began) > 2*timeout):
		return nil // the network is slow, or this process was suspended
	case link.TimedOut(err):
		r.closeConns()
		return fmt.Errorf("it did not respond within %v", r.proxy.opts.RegionTimeout)
	case time.Duration(clock()-r.heard.Load()) > timeout:
		r.closeConns()
	}
	return err
}

// record applies the result of a check.
func (r *region) record(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch was := r.down != nil && !errors.Is(r.down, errSuspect); {
	case r.proxy.ctx.Err() != nil:
	case err != nil && !was:
		r.proxy.opts.Logger.Warn("region is down", "region", r.id, "error", err)
	case err == nil && was:
		r.proxy.opts.Logger.Info("region is back", "region", r.id)
	}
	if r.down = err; r.verdict != nil {
		close(r.verdict)
		r.verdict = nil
	}
}

// lease begins a request's use of the region, which Done ends.
func (r *region) lease() place.SpillLease {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running++; r.running == 1 {
		r.heard.Store(clock())
		r.watchLocked()
	}
	return r
}

func (r *region) Region() core.RegionID { return r.id }

func (*region) Uploaded(time.Time) {}

func (r *region) Endpoint() core.Endpoint { return *r.endpoint.Load() }

func (r *region) Done(_ time.Time, out core.Outcome) {
	if out.End == core.EndPodLost {
		r.suspect()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running--
}

// regionSet holds every region that a route has named. It is safe for concurrent use.
type regionSet struct {
	mu   sync.RWMutex
	list []*region // only appended to, so that readers need no copy
	byID map[core.RegionID]*region
	// byHost also has the hosts that a region had earlier, for requests that were routed before the change.
	byHost map[string]*region
}

func (s *regionSet) set(id core.RegionID, endpoint core.Endpoint, create func(core.RegionID) *region) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byID == nil {
		s.byID, s.byHost = map[core.RegionID]*region{}, map[string]*region{}
	}
	host := endpoint.HostPort()
	if max(len(s.byID), len(s.byHost)) >= maxRegions && (s.byID[id] == nil || s.byHost[host] == nil) {
		return fmt.Errorf("the directors have named more than %d regions or hosts; restart rhumb connect", maxRegions)
	}
	if s.byID[id] == nil {
		s.byID[id] = create(id)
		s.list = append(s.list, s.byID[id])
	}
	s.byID[id].endpoint.Store(&endpoint)
	s.byHost[host] = s.byID[id]
	return nil
}

func (s *regionSet) get(id core.RegionID) *region {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byID[id]
}

func (s *regionSet) at(hostPort string) *region {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.byHost[hostPort]
}

func (s *regionSet) all() []*region {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.list
}
