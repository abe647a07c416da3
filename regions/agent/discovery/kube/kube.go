// Package kube discovers the pods of a Kubernetes Service from its EndpointSlices, which show at
// once when a pod is added, terminating or removed. It uses client-go's REST client directly: that
// is enough to list and watch, and client-go's Reflector would not repeat the full list
// periodically. It can also follow the pods that an InferencePool selects.
package kube

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	discoveryv1 "k8s.io/api/discovery/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/klog/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
)

const (
	// relistEvery is the interval between full lists, with 10% jitter. It bounds the effect of a
	// watch that stalls silently or misses an event. A list is cheap: about 10 kB for one Service.
	relistEvery = 5 * time.Minute

	// listTimeout bounds one list. It is half the API server's own limit, so
	// that a retry can reach a less busy server.
	listTimeout = 30 * time.Second

	// minBackoff and maxBackoff bound the exponential backoff after failures. A
	// restarted API server is back within seconds, but a large fleet must not
	// overload it.
	minBackoff = time.Second
	maxBackoff = 30 * time.Second

	// shortWatch is the minimum lifetime of a healthy watch. A watch that ends
	// sooner triggers backoff, like a failure.
	shortWatch = 5 * time.Second
)

// Options configure a [Source]. Start with [DefaultOptions].
type Options struct {
	// Service and Namespace identify the Service. Namespace defaults to the
	// agent's own.
	Service, Namespace string
	// InferencePool replaces Service. Its target ports are the HTTP ports, unless Ports gives a number.
	InferencePool string
	// Family restricts addresses to "ip4" or "ip6". Empty prefers IPv4 and falls
	// back to IPv6.
	Family string
	Ports  Ports
	// Models lists the models that each pod may serve.
	Models []core.PodModel

	connect func(namespace string) (*client, error) // for tests; nil means inCluster
}

// Ports selects the pods' protocol and metrics ports.
type Ports struct{ HTTP, GRPC, OpenAI, Metrics Port }

// Port selects a port by number or, if Number is 0, by its name in the Service.
// If the Service lacks that name, the protocol is not used.
type Port struct {
	Name   string
	Number uint16
}

// DefaultOptions uses the ports named http, grpc, openai and metrics. If a Service has neither http nor openai, it uses
// the ports with those words in their names, or the only port.
func DefaultOptions(service string) Options {
	return Options{Service: service, Ports: Ports{Port{Name: httpName}, Port{Name: grpcName}, Port{Name: openAIName}, Port{Name: metricsName}}}
}

// Source is a [discovery.Source] for the pods of a Service. A pod's ID is
// namespace/name, which is the same across agents and restarts.
//
// A terminating pod is reported as such until it leaves the slices. So is an
// unready pod, because an unresponsive kubelet or node must not remove working
// pods.
type Source struct {
	*discovery.Journal
	opts Options
}

// New validates o and returns a source. It does not contact the API server.
func New(o Options) (*Source, error) {
	name := cmp.Or(o.Service, o.InferencePool)
	if o.Namespace != "" {
		name = o.Namespace + "/" + name
	}
	fail := func(format string, args ...any) (*Source, error) {
		return nil, fmt.Errorf("service %s: %w", name, fmt.Errorf(format, args...))
	}
	switch {
	case o.Service != "" && o.InferencePool != "":
		return fail("give a service or an InferencePool, not both")
	case o.Service == "" && o.InferencePool == "":
		return nil, errors.New("kubernetes discovery: service is required")
	case o.Family != "" && o.Family != "ip4" && o.Family != "ip6":
		return fail("family %q: use ip4 or ip6, or omit it for either", o.Family)
	case o.Ports.HTTP == Port{}:
		return fail("the HTTP port needs a name or a number")
	}
	// Validate port numbers and models on a sample pod, with placeholders for
	// named ports.
	at := func(p Port, other uint16) netip.AddrPort {
		return netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), cmp.Or(p.Number, other))
	}
	sample := core.Pod{ID: "x", HTTP: at(o.Ports.HTTP, 65535), GRPC: at(o.Ports.GRPC, 65534), OpenAI: at(o.Ports.OpenAI, 65533), Metrics: at(o.Ports.Metrics, 65532), Models: o.Models}
	if err := discovery.Validate([]core.Pod{sample}); err != nil {
		return fail("%w", err)
	}
	if o.connect == nil {
		o.connect = inCluster
	}
	if o.InferencePool != "" {
		name = "inferencepool " + name // a Service may have the same name
	}
	return &Source{discovery.NewJournal(name), o}, nil
}

// klogOnce redirects client-go's logs. Its logger is global, so the first
// source sets it.
var klogOnce sync.Once

// Report gives the source a logger and metrics. Call it before Run.
func (s *Source) Report(log *slog.Logger, m *discovery.Metrics) {
	s.Journal.Report(log, m)
	klogOnce.Do(func() { klog.SetSlogLogger(log.With("component", "discovery", "library", "client-go")) })
}

// run holds the state of one call to [Source.Run].
type run struct {
	*Source
	target       target
	emit         func([]core.Pod)
	slices       map[string]*discoveryv1.EndpointSlice // by name; nil before the first list
	watchHealthy bool                                  // the watch ran without error until the scheduled relist
	emitted      []core.Pod                            // nil before the first set, which is never nil
	problem      string                                // the last logged reason for missing pods
	hasHadPods   bool
}

// Run lists and watches the Service's slices, and emits the pod set after the
// first list and on every change. It emits an empty set only after a list
// confirms it. It returns nil when ctx is canceled, or an error if there is no
// in-cluster configuration.
func (s *Source) Run(ctx context.Context, emit func([]core.Pod)) error {
	defer s.End()
	c, err := s.opts.connect(s.opts.Namespace)
	if err != nil {
		return fmt.Errorf("discover pods of service %s: %w", cmp.Or(s.opts.Service, s.opts.InferencePool), err)
	}
	defer c.http.CloseIdleConnections()
	r := &run{Source: s, target: service{c, s.opts.Service}, emit: emit}
	defer r.setProblem("")
	if s.opts.InferencePool != "" {
		r.target = &inferencePool{client: c, options: &s.opts}
	}
	for failures := 0; ; {
		began := time.Now()
		err := r.listAndWatch(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if time.Since(began) >= shortWatch {
			failures = 0
			if err == nil {
				continue
			}
		}
		if !wakeup.Sleep(ctx, backoff(failures, err)) {
			return nil
		}
		failures++
	}
}

// backoff returns the delay after consecutive failures, honoring the server's
// Retry-After.
func backoff(failures int, err error) time.Duration {
	wait := min(minBackoff<<min(failures, 10), maxBackoff)
	wait = wait/2 + rand.N(wait/2+1)
	if seconds, ok := apierrors.SuggestsClientDelay(err); ok {
		wait = max(wait, min(time.Duration(seconds)*time.Second, 2*maxBackoff))
	}
	return wait
}

// listAndWatch lists, then watches until a relist is due, the watch ends or the
// set becomes empty.
func (r *run) listAndWatch(ctx context.Context) error {
	version, err := r.list(ctx)
	if err != nil {
		return r.recordFailure(ctx, err)
	}
	within, cancel := context.WithTimeout(ctx, relistEvery-relistEvery/10+rand.N(relistEvery/5))
	defer cancel()
	w, err := r.target.watch(within, version)
	if err != nil {
		return r.recordFailure(ctx, err)
	}
	defer w.Stop()
	r.Away(nil)
	return r.follow(within, w)
}

// recordFailure marks the source unavailable and returns err.
func (r *run) recordFailure(ctx context.Context, err error) error {
	r.watchHealthy = false
	if ctx.Err() == nil {
		r.Away(explain(r.target, err))
	}
	return err
}

// list replaces all slices. If the previous watch appeared healthy, it counts
// the changes that the watch missed.
func (r *run) list(ctx context.Context) (version string, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list, err := r.target.list(ctx)
	if err != nil {
		return "", err
	}
	now := make(map[string]*discoveryv1.EndpointSlice, len(list.Items))
	for i := range list.Items {
		now[list.Items[i].Name] = &list.Items[i]
	}
	if r.watchHealthy {
		r.Healed(differences(r.slices, now))
	}
	r.slices = now
	r.emitIfChanged(r.pods())
	return list.ResourceVersion, nil
}

// differences counts the slices added, removed or changed between a and b.
func differences(a, b map[string]*discoveryv1.EndpointSlice) int {
	n := 0
	for name, x := range a {
		if y := b[name]; y == nil || x.UID != y.UID || x.ResourceVersion != y.ResourceVersion {
			n++
		}
	}
	for name := range b {
		if a[name] == nil {
			n++
		}
	}
	return n
}

// follow applies watch events until ctx is done, the watch ends or the set
// becomes empty.
func (r *run) follow(ctx context.Context, w watch.Interface) error {
	r.watchHealthy = false
	for {
		select {
		case <-ctx.Done():
			r.watchHealthy = true
			return nil
		case e, ok := <-w.ResultChan():
			if !ok {
				return nil
			}
			if e.Type == watch.Error {
				err := apierrors.FromObject(e.Object)
				r.Log().Debug("watch ended", "error", err)
				return err
			}
			if slice := r.target.slice(e.Object); slice != nil {
				r.applyEvent(e.Type, slice)
			}
			pods := r.pods()
			if len(pods) == 0 && len(r.emitted) > 0 {
				return nil // confirm an empty set with a list
			}
			r.emitIfChanged(pods)
		}
	}
}

func (r *run) applyEvent(t watch.EventType, slice *discoveryv1.EndpointSlice) {
	switch t {
	case watch.Added, watch.Modified:
		r.slices[slice.Name] = slice
	case watch.Deleted:
		delete(r.slices, slice.Name)
	default: // bookmarks carry no changes
	}
}

// pods converts the slices to pods and reports why any are missing.
func (r *run) pods() []core.Pod {
	all := slices.SortedFunc(maps.Values(r.slices), func(a, b *discoveryv1.EndpointSlice) int { return cmp.Compare(a.Name, b.Name) })
	pods, left := r.opts.read(r.target.complete(all))
	r.hasHadPods = r.hasHadPods || len(pods) > 0
	r.setProblem(r.explainMissing(left))
	return pods
}

// emitIfChanged emits pods unless they equal the previous set.
func (r *run) emitIfChanged(pods []core.Pod) {
	if reflect.DeepEqual(pods, r.emitted) {
		return
	}
	r.emitted = pods
	r.Found(len(pods))
	out := slices.Clone(pods)
	for i := range out {
		out[i].Models = slices.Clone(r.opts.Models)
	}
	r.emit(out)
}

// LetSleep implements [discovery.Source]. This source never connects to a pod.
func (*Source) LetSleep() {}

// LeftOut implements [discovery.Source]. Its pods have no host names to resolve.
func (*Source) LeftOut() map[core.PodID]string { return nil }
