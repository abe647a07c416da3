// Package addresses decides which IP addresses a director serves for each endpoint. It looks up endpoints that
// have only a host name, checks every address, and removes dead addresses from the statuses that the planner sees.
//
// Directors look names up themselves, because they could not verify addresses that an agent claimed for a name.
// The decisions are in health.go and names.go; monitor.go schedules the I/O.
package addresses

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// Options configures a [Monitor]. All fields but Remembered are required.
type Options struct {
	// Snapshot returns the statuses as the agents published them.
	Snapshot func() core.Snapshot
	// Grant returns the permissions, including the allowed addresses, in the certificate that signed an agent's status.
	// It returns nil if the certificate is unknown.
	Grant func(core.AgentID) *fleet.Grant
	// Check checks one address of an endpoint. It must limit its own duration.
	Check    func(ctx context.Context, e core.Endpoint, a netip.Addr) Result
	Resolver Resolver
	// Remembered is the result of [Monitor.Resolved] before a restart.
	Remembered map[string][]netip.Addr
	// Changed is called when the served addresses or a [Summary] may have changed. It must not block.
	Changed  func()
	Now      func() time.Time
	Log      *slog.Logger
	Registry *prometheus.Registry
}

// Monitor tracks the addresses of all endpoints. It is safe for concurrent use.
type Monitor struct {
	opts    Options
	metrics metrics
	wake    chan struct{} // signaled when a name is new or has new addresses

	mu     sync.Mutex // guards the fields below
	health health
	names  map[string]*name
	needed map[string]bool // the names that a live status without a lasting drain lists
	// each region's first endpoint, with all addresses that its certificate allows
	first    map[core.RegionID]core.Endpoint
	granted  map[endpointKey][]netip.Addr // the last granted addresses of each name-only endpoint
	list     map[core.RegionID][]Address
	reported map[addressKey]State  // as last logged and exported
	turn     map[core.RegionID]int // counts the calls of Next, to rotate through a region's addresses
}

// Address is the state of one address of an endpoint.
type Address struct {
	Endpoint string // URL
	Addr     netip.Addr
	State    State
	Reason   string // empty if the address is up
}

// New returns a monitor. Nothing is checked or looked up until [Monitor.Run].
func New(o Options) *Monitor {
	m := &Monitor{
		opts: o, metrics: newMetrics(o.Registry), wake: make(chan struct{}, 1),
		health: health{of: map[addressKey]*history{}}, names: map[string]*name{}, turn: map[core.RegionID]int{},
		granted: map[endpointKey][]netip.Addr{},
	}
	for host, addrs := range o.Remembered {
		m.names[host] = &name{addrs: slices.Concat(usable(addrs, ipv4), usable(addrs, ipv6)), used: o.Now()}
	}
	return m
}

// Run checks addresses and looks up names until ctx is canceled.
func (m *Monitor) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ticker := wakeup.NewTicker(tick)
	defer ticker.Stop()
	for {
		checks, lookups := m.schedule(m.opts.Snapshot(), m.opts.Now())
		for _, k := range checks {
			wg.Go(func() { m.check(ctx, k) })
		}
		for _, host := range lookups {
			wg.Go(func() { m.follow(ctx, host) })
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		case <-m.wake:
		}
	}
}

// schedule brings the tracked names and addresses in line with s, and returns the checks and lookups that are due.
// It covers every live agent's endpoints, because a region's agents disagree while they are being reloaded.
func (m *Monitor) schedule(s core.Snapshot, now time.Time) (checks []addressKey, lookups []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.health.summarize()
	m.needed = map[string]bool{}
	m.first, m.list = map[core.RegionID]core.Endpoint{}, map[core.RegionID][]Address{}
	states, failing := map[addressKey]State{}, map[string]bool{}
	for _, r := range liveReports(s) {
		region, endpoints := r.Status.Region, m.resolveLocked(r.Status)
		if _, ok := m.first[region]; !ok && len(endpoints) > 0 {
			m.first[region] = endpoints[0]
		}
		for i := range endpoints {
			e, addrs := &endpoints[i], endpoints[i].Addrs
			if len(r.Status.Endpoints[i].Addrs) == 0 {
				if m.names[e.Host] == nil {
					m.names[e.Host] = &name{}
				}
				m.names[e.Host].used, addrs = now, slices.Concat(addrs, m.names[e.Host].addrs)
				m.needed[e.Host] = m.needed[e.Host] || !r.Status.LastingDrain
			}
			for _, a := range addrs {
				k := addressKey{keyOf(region, e), a}
				if _, seen := states[k]; seen {
					continue
				}
				states[k] = Refused
				if slices.Contains(e.Addrs, a) {
					states[k] = m.health.state(region, endpoints, i, a)
					h := m.historyLocked(k)
					failing[e.Host] = failing[e.Host] || h.failed > 0 && !m.health.unreachableFamily(a, h)
					if h.due(now) && now.Sub(h.launched) >= tick/2 { // a wake-up must not add checks
						h.launched, checks = now, append(checks, k)
					}
				}
				m.reportLocked(k, states[k])
			}
		}
	}
	m.forgetLocked(states, now)
	for host, n := range m.names {
		if n.used.Equal(now) && n.due(now, failing[host]) {
			n.busy, lookups = true, append(lookups, host)
		}
	}
	return checks, lookups
}

// liveReports returns the reports of the agents that count toward their regions, newest first.
func liveReports(s core.Snapshot) []core.Report {
	live := map[core.AgentID]bool{}
	for _, r := range s.Regions() {
		for _, agent := range s.Agents(r.ID, r.Heard) {
			live[agent] = true
		}
	}
	out := slices.DeleteFunc(slices.Clone(s.Reports), func(r core.Report) bool { return !live[r.Status.Agent] })
	slices.SortStableFunc(out, func(a, b core.Report) int { return b.Heard.Compare(a.Heard) })
	return out
}

func (m *Monitor) historyLocked(k addressKey) *history {
	if m.health.of[k] == nil {
		m.health.of[k] = &history{}
	}
	return m.health.of[k]
}

// reportLocked adds an address to its region's list and, if its state has changed, updates the log and metrics.
func (m *Monitor) reportLocked(k addressKey, state State) {
	url, before := k.endpoint().URL(), m.reported[k]
	reason := describe(state, m.health.of[k])
	m.list[k.region] = append(m.list[k.region], Address{url, k.addr, state, reason})
	if h := m.health.of[k]; state == Unverified && h.down && h.lastPassed.IsZero() && !h.loggedUnreachable {
		h.loggedUnreachable = true // the state does not change, so nothing else would log this
		m.opts.Log.Warn("cannot verify endpoint address", "region", k.region, "endpoint", url, "address", k.addr, "reason", reason)
	}
	if state == before {
		return
	}
	m.metrics.state.DeleteLabelValues(string(k.region), url, k.addr.String(), string(before))
	m.metrics.state.WithLabelValues(string(k.region), url, k.addr.String(), string(state)).Set(1)
	if before == "" && state != Refused || before == Unverified && state == Up {
		return // the usual start of every address
	}
	level := slog.LevelWarn
	if state == Up || before == Failing && state == Unverified {
		level = slog.LevelInfo
	}
	m.opts.Log.Log(context.Background(), level, "endpoint address changed state",
		"region", k.region, "endpoint", url, "address", k.addr, "from", before, "to", state, "reason", reason)
}

// describe explains a state to operators. h is nil if the address is not checked.
func describe(state State, h *history) string {
	switch {
	case state == Up:
		return ""
	case state == Refused:
		return "not served, because the region's certificate does not allow it; issue one that does, or correct the DNS record"
	case h.newest.IsZero():
		return "not checked yet"
	}
	cause := fmt.Sprintf("the last check got HTTP %d", h.last.Status)
	if h.last.Err != nil {
		cause = h.last.Err.Error()
	} else if h.passed > 0 {
		cause = fmt.Sprintf("it has passed %d of %d checks in a row", h.passed, passedChecks)
	}
	switch {
	case state == Down:
		return "withdrawn from answers: " + cause
	case state == Failing:
		return "not withdrawn until another address passes a check: " + cause
	case h.down && h.passed == 0:
		return "still served, because this director reaches no address of that family: " + cause
	default:
		return "not confirmed yet: " + cause
	}
}

// forgetLocked drops what no status lists any more. states holds the current addresses.
func (m *Monitor) forgetLocked(states map[addressKey]State, now time.Time) {
	for k, before := range m.reported {
		if _, ok := states[k]; !ok {
			m.metrics.state.DeleteLabelValues(string(k.region), k.endpoint().URL(), k.addr.String(), string(before))
		}
	}
	m.reported = states
	maps.DeleteFunc(m.health.of, func(k addressKey, _ *history) bool { return states[k] == "" || states[k] == Refused })
	maps.DeleteFunc(m.names, func(_ string, n *name) bool { return !n.busy && now.Sub(n.used) > keepUnused })
	maps.DeleteFunc(m.granted, func(k endpointKey, _ []netip.Addr) bool { return m.names[k.host] == nil })
	maps.DeleteFunc(m.turn, func(id core.RegionID, _ int) bool { return m.list[id] == nil })
}

// resolveLocked returns a status's endpoints. For those that have only a host name, it fills in the looked-up addresses
// that the region's certificate allows. If the certificate allows none of the name's current addresses, the last
// allowed ones are kept, as after a failed lookup.
func (m *Monitor) resolveLocked(s *core.Status) []core.Endpoint {
	nameOnly := func(e core.Endpoint) bool { return len(e.Addrs) == 0 }
	if !slices.ContainsFunc(s.Endpoints, nameOnly) {
		return s.Endpoints
	}
	out, grant := slices.Clone(s.Endpoints), m.opts.Grant(s.Agent)
	for i, e := range out {
		n, k := m.names[e.Host], keyOf(s.Region, &e)
		if !nameOnly(e) || n == nil || grant == nil {
			continue
		}
		for _, addrs := range [][]netip.Addr{n.addrs, m.granted[k]} {
			if addrs = slices.DeleteFunc(slices.Clone(addrs), func(a netip.Addr) bool { return !grant.AllowsResolved(e, a) }); len(addrs) > 0 {
				out[i].Addrs, m.granted[k] = addrs, addrs
				break
			}
		}
	}
	return out
}

func (m *Monitor) check(ctx context.Context, k addressKey) {
	began := m.opts.Now()
	r := m.opts.Check(ctx, k.endpoint(), k.addr)
	if ctx.Err() == nil && m.record(k, began, r) {
		m.opts.Changed()
	}
}

// Passed records that a probe of an address got status 200, which counts as a successful check. Failed probes do not
// count, because [Summary] is added to them.
func (m *Monitor) Passed(region core.RegionID, e core.Endpoint, a netip.Addr, began time.Time) {
	if m.record(addressKey{keyOf(region, &e), a}, began, Result{Status: http.StatusOK, Reached: true}) {
		m.opts.Changed()
	}
}

// record stores the result of a check and reports whether it may change answers.
func (m *Monitor) record(k addressKey, began time.Time, r Result) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := m.health.of[k]
	if h == nil {
		return false // removed during the check
	}
	siblingOK := slices.ContainsFunc(m.list[k.region], func(a Address) bool {
		other := m.health.of[addressKey{k.endpointKey, a.Addr}]
		return other != nil && other != h && other.last.Status == http.StatusOK
	})
	wasDown := h.down
	h.record(began, m.opts.Now(), r, siblingOK)
	return h.down != wasDown || h.down && h.failed < slowChecks
}

// follow looks up a name and stores the result.
func (m *Monitor) follow(ctx context.Context, host string) {
	answers := lookUp(ctx, m.opts.Resolver, host)
	if ctx.Err() != nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.names[host]
	before := *n
	n.busy = false
	n.update(answers, m.opts.Now())
	result := "ok"
	if n.err != nil {
		result = "failed"
	}
	m.metrics.lookups.WithLabelValues(result).Inc()
	switch {
	case n.err != nil && before.err == nil:
		m.opts.Log.Warn("failed to look up endpoint; keeping its last addresses", "host", host, "addresses", n.addrs, "error", n.err)
	case n.err == nil && before.err != nil:
		m.opts.Log.Info("endpoint lookups succeed again", "host", host)
	}
	if !slices.Equal(n.addrs, before.addrs) {
		m.opts.Log.Info("endpoint addresses changed", "host", host, "from", before.addrs, "to", n.addrs)
		wakeup.Notify(m.wake)
		m.opts.Changed()
	}
}

// Apply returns s with the addresses to serve: names are resolved, and withdrawn addresses are removed.
func (m *Monitor) Apply(s core.Snapshot) core.Snapshot {
	m.mu.Lock()
	defer m.mu.Unlock()
	var reports []core.Report // nil until one differs
	for i, r := range s.Reports {
		for _, e := range r.Status.Endpoints {
			if len(e.Addrs) == 0 && m.names[e.Host] == nil {
				m.names[e.Host] = &name{used: m.opts.Now()}
				wakeup.Notify(m.wake)
			}
		}
		served := m.health.served(r.Status.Region, m.resolveLocked(r.Status))
		if slices.EqualFunc(served, r.Status.Endpoints, func(a, b core.Endpoint) bool { return slices.Equal(a.Addrs, b.Addrs) }) {
			continue
		}
		if reports == nil {
			reports = slices.Clone(s.Reports)
		}
		status := *r.Status
		status.Endpoints, reports[i].Status = served, &status
	}
	if reports == nil {
		return s
	}
	return core.NewSnapshot(reports)
}

// Next returns the address at which to probe a region's first endpoint, e. It rotates through the addresses whose
// last check did not fail, or through all if there are none, so that one dead address cannot fail the region. The
// result is invalid if the endpoint has no address.
func (m *Monitor) Next(region core.RegionID, e core.Endpoint) netip.Addr {
	m.mu.Lock()
	defer m.mu.Unlock()
	all := e.Addrs
	if first := m.first[region]; len(all) == 0 && keyOf(region, &first) == keyOf(region, &e) {
		all = first.Addrs
	}
	if working := slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
		h := m.health.of[addressKey{keyOf(region, &e), a}]
		return h != nil && h.failed > 0
	}); len(working) > 0 {
		all = working
	}
	if len(all) == 0 {
		return netip.Addr{}
	}
	m.turn[region]++
	return all[m.turn[region]%len(all)]
}

// Summary returns the evidence from the checks of a region's first endpoint.
func (m *Monitor) Summary(region core.RegionID) Summary {
	m.mu.Lock()
	defer m.mu.Unlock()
	first := m.first[region]
	return m.health.summary(region, &first)
}

// List returns the state of each of a region's addresses. The caller must not modify the result.
func (m *Monitor) List(region core.RegionID) []Address {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.list[region]
}

// Warnings describes the names whose last lookup failed, sorted by name. The name of a region with a lasting drain may disappear.
func (m *Monitor) Warnings() (out []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, host := range slices.Sorted(maps.Keys(m.names)) {
		switch n := m.names[host]; {
		case n.err == nil, !m.needed[host]:
		case len(n.addrs) == 0:
			out = append(out, fmt.Sprintf("endpoint %s has no address to serve: %v", host, n.err))
		default:
			out = append(out, fmt.Sprintf("endpoint %s keeps its last known addresses: %v", host, n.err))
		}
	}
	return out
}

// Resolved returns the last good addresses of each name, for [Options.Remembered].
func (m *Monitor) Resolved() map[string][]netip.Addr {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string][]netip.Addr{}
	for host, n := range m.names {
		if len(n.addrs) > 0 {
			out[host] = n.addrs
		}
	}
	return out
}
