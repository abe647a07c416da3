package inventory

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// tritonHTTPPort is Triton's default. If a pod has another, the other default ports are likely a second server's.
const tritonHTTPPort = 8000

// maxVerifyGap is the longest time between two attempts to verify a port.
// Two servers with the same models look alike until one has served a request, so the attempts are repeated.
const maxVerifyGap = time.Minute

// defaultPort is a port that is tried on a KServe pod with [core.Pod.FindPorts].
type defaultPort struct {
	key    string // in the configuration
	number uint16
	field  func(*core.Pod) *netip.AddrPort
	read   func(context.Context, DialFunc, netip.AddrPort) (counters, error)
}

var defaultPorts = [...]defaultPort{
	{"grpc", 8001, func(p *core.Pod) *netip.AddrPort { return &p.GRPC }, readGRPCCounters},
	{"metrics", 8002, func(p *core.Pod) *netip.AddrPort { return &p.Metrics }, readMetricsCounters},
}

// verification is what is known about one default port of a pod.
type verification struct {
	match  match
	next   time.Time     // when to compare again, unless the port is identical
	gap    time.Duration // since the last of a row of failures
	warned bool
}

var (
	errOtherHTTPPort = errors.New("default ports are tried only for a URL with port 8000 and no path")
	errOtherServer   = errors.New("its models or request counts are not this server's")
	errUnproven      = errors.New("it gets the pod's credential only once a request over HTTP has shown it to be this server's")
	errNoModels      = errors.New("the server has no model yet")
)

// findPorts gives a pod those default ports that are its server's, and takes away those that no longer are. If
// the server may have restarted, it verifies all of them.
func (inv *Inventory) findPorts(ctx context.Context, e *entry, mayHaveRestarted bool) {
	inv.mu.RLock()
	pod, known := e.pod, e.verified
	inv.mu.RUnlock()
	var all sync.WaitGroup
	for i, port := range defaultPorts {
		isDue := known[i].match != identical && !time.Now().Before(known[i].next)
		if !isDue && !mayHaveRestarted {
			continue
		}
		all.Go(func() {
			within, cancel := inv.withTimeout(ctx, pod.HTTP, inv.timeouts.Answer, 3)
			defer cancel()
			found, err := inv.verify(within, pod, port)
			if onlySlow := err != nil && within.Err() != nil; onlySlow && known[i].match != unmatched {
				found, err = alike, nil
			}
			if ctx.Err() == nil {
				inv.recordMatch(e, i, found, err)
			}
		})
	}
	all.Wait()
}

// verify compares a default port with the pod's own. It returns an error if the port must not be used.
func (inv *Inventory) verify(ctx context.Context, pod core.Pod, port defaultPort) (match, error) {
	if pod.HTTP.Port() != tritonHTTPPort || pod.Path != "" {
		return unmatched, errOtherHTTPPort
	}
	at := netip.AddrPortFrom(pod.HTTP.Addr(), port.number)
	if other := inv.otherPodAt(at, pod.ID); other != "" {
		return unmatched, fmt.Errorf("%s belongs to the pod %s", core.PlainAddr(at), other)
	}
	before, err := inv.readHTTPCounters(ctx, pod.HTTP)
	if err != nil || len(before) == 0 {
		return unmatched, cmp.Or(err, errNoModels)
	}
	*port.field(&pod) = at
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return inv.dialPod(ctx, network, &pod, at, inv.dial)
	}
	got, err := port.read(ctx, dial, at)
	if err != nil {
		return unmatched, fmt.Errorf("port %d: %w", port.number, err)
	}
	after, err := inv.readHTTPCounters(ctx, pod.HTTP)
	switch found := matchOf(before, got, after); {
	case err != nil:
		return unmatched, err
	case found == unmatched:
		return unmatched, fmt.Errorf("port %d: %w", port.number, errOtherServer)
	case found == alike && inv.hasCredential(&pod):
		return unmatched, fmt.Errorf("port %d: %w", port.number, errUnproven)
	default:
		return found, nil
	}
}

// otherPodAt returns a pod other than own that has an address, under any host name, or "".
func (inv *Inventory) otherPodAt(at netip.AddrPort, own core.PodID) core.PodID {
	inv.mu.RLock()
	defer inv.mu.RUnlock()
	for other, e := range inv.byAddr {
		if e.pod.ID != own && core.PlainAddr(other) == core.PlainAddr(at) {
			return e.pod.ID
		}
	}
	return ""
}

// recordMatch applies the result of verifying the default port with the given index.
func (inv *Inventory) recordMatch(e *entry, index int, found match, err error) {
	port := defaultPorts[index]
	inv.mu.Lock()
	pod, last := e.pod, e.verified[index]
	known := verification{match: found, warned: err != nil && !errors.Is(err, errNoModels)}
	var at netip.AddrPort
	if err == nil {
		at = netip.AddrPortFrom(pod.HTTP.Addr(), port.number)
	} else if !errors.Is(err, errUnproven) {
		known.gap = min(max(2*last.gap, time.Second), maxVerifyGap)
		known.next = time.Now().Add(known.gap)
	}
	e.verified[index] = known
	changed := *port.field(&pod) != at
	if changed {
		*port.field(&e.pod) = at
		e.ports[core.GRPC] = portUntried
		inv.indexLocked()
		wakeup.Notify(inv.changed)
	}
	inv.mu.Unlock()
	switch {
	case err == nil && changed:
		inv.log.Info("found a default port of Triton", "pod", pod.ID, "port", port.key, "address", core.PlainAddr(at))
	case known.warned && !last.warned:
		inv.log.Warn("a port of Triton is not used; to name it, list the pod as "+
			"{name: NAME, http: HOST:PORT, grpc: HOST:PORT, metrics: HOST:PORT} in a joined machine's pods.yaml, or set "+
			"agent.discovery to [{type: static, pods: [POD]}] in the --config file", "pod", pod.ID, "port", port.key, "error", err)
	}
}

// forgetPorts takes the default ports from a pod that runs another engine now.
func (inv *Inventory) forgetPorts(e *entry) {
	for i := range defaultPorts {
		inv.recordMatch(e, i, unmatched, errNoModels)
	}
}
