// Package liverun is the multi-process drill runner. It runs the same drill files as the
// virtual-time engine, but every agent, director and pod is a process, keys and
// configuration are files, and clients send real DNS queries. The processes run on
// loopback without latency or, as root, in network namespaces with the drill's latencies.
package liverun

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/liverun/loadgen"
	"github.com/rhumb-lb/rhumb/simulations/liverun/size"
	"github.com/rhumb-lb/rhumb/simulations/liverun/thirdparty"
	"github.com/rhumb-lb/rhumb/simulations/liverun/triton"
)

// Options configures a live run. Start with [DefaultOptions].
type Options struct {
	// Bin is the rhumb binary; empty means the current executable. Dir is an existing
	// working directory; empty means a temporary one. Dir is removed unless the run fails.
	Bin, Dir string
	// Net is "loopback", "wan" (requires Linux and root) or "auto", which prefers wan.
	Net string
	// Resolvers is "played" to simulate resolvers as in virtual time, or "unbound" to run
	// one Unbound process per shared cache.
	Resolvers string
	// Triton, if not empty, is the directory of a real Triton server to use for all pods.
	Triton string
	// Scale multiplies the drill's load, clients and slots per pod. Zero selects the largest
	// scale that the machine can sustain.
	Scale float64
	// Rival, if not nil, is the third-party software to run instead of Rhumb.
	Rival *thirdparty.Product
	// noHoldDown disables flap damping, so that a region that fails repeatedly gets its traffic
	// back immediately.
	noHoldDown bool
	// Progress, if not nil, is called every second with the elapsed drill time.
	Progress func(time.Duration)
}

// DefaultOptions returns options that run the current executable with simulated
// resolvers.
func DefaultOptions() Options { return Options{Net: "auto", Resolvers: simulatedResolvers} }

// Run runs a drill until it finishes or ctx is canceled. It returns the scaled drill, for
// comparison with a run in virtual time, and the result.
func Run(ctx context.Context, o Options, d *simulations.Drill) (*simulations.Drill, *simulations.Result, error) {
	scaled, net, err := o.plan(d)
	if err != nil {
		return nil, nil, err
	}
	o.Net = net
	if o, err = o.withDefaults(); err != nil {
		return nil, nil, err
	}
	result, err := runDrill(ctx, o, scaled)
	if err = o.cleanUp(ctx, err); err != nil {
		return nil, nil, fmt.Errorf("drill %s, live: %w", d.Name, err)
	}
	result.Notes = append(notes(o, d), result.Notes...)
	return scaled, result, nil
}

// cleanUp removes the working directory. After a failure it keeps the directory for its
// logs and names it in the error.
func (o Options) cleanUp(ctx context.Context, err error) error {
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w\n(configuration and logs are in %s)", err, o.Dir)
	}
	return errors.Join(err, os.RemoveAll(o.Dir))
}

// withDefaults fills in Bin and Dir if they are empty.
func (o Options) withDefaults() (Options, error) {
	var err error
	if o.Dir == "" {
		if o.Dir, err = os.MkdirTemp("", "rhumb-drill-"); err != nil {
			return o, err
		}
	}
	if o.Bin == "" {
		o.Bin, err = os.Executable()
	}
	return o, err
}

// Check returns an error for each part of the drill that cannot run live.
func Check(o Options, d *simulations.Drill) error {
	_, _, err := o.plan(d)
	return err
}

// plan validates and scales the drill, and selects its network.
func (o Options) plan(d *simulations.Drill) (*simulations.Drill, string, error) {
	scaled, err := size.Scaled(d, cmp.Or(o.Scale, size.Affordable(d)))
	if err != nil {
		return nil, "", err
	}
	net, err := chooseNet(o.Net, scaled)
	if err != nil {
		return nil, "", err
	}
	if o.Triton != "" {
		err = triton.Check(o.Triton)
	}
	return scaled, net, errors.Join(validate(scaled, o, net), checkResolvers(o.Resolvers), o.validateThirdParty(scaled), err)
}

// runDrill runs the drill in a new deployment.
func runDrill(ctx context.Context, o Options, d *simulations.Drill) (result *simulations.Result, err error) {
	ids := make([]core.RegionID, len(d.World.Regions))
	for i := range ids {
		ids[i] = d.World.Regions[i].Name
	}
	s := &drillRun{recorder: simulations.NewRecorder(d, ids)}
	record := func(r simulations.Request) { s.record(func(to *simulations.Recorder) { to.Request(r) }) }
	err = withDeployment(ctx, o, d, record, func(ctx context.Context, w *deployment) error {
		s.deployment = w
		result, err = s.run(ctx, o.Progress)
		return err
	})
	return result, err
}

// withDeployment starts a deployment, calls do and tears the deployment down. Clients report
// each request to record.
func withDeployment(ctx context.Context, o Options, d *simulations.Drill, record func(simulations.Request), do func(context.Context, *deployment) error) (err error) {
	g, err := openNetwork(ctx, o, d)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	ctx, cancel := context.WithCancel(ctx)
	moving := make(chan error, 1)
	go func() { moving <- g.Run(ctx) }()
	defer func() {
		cancel()
		err = errors.Join(err, <-moving)
	}()
	resolvers := &caches{drill: d, network: g, real: o.Resolvers == unbound}
	c, err := newCrowd(resolvers, record)
	if err != nil {
		return err
	}
	w := newDeployment(o, d, g, c)
	w.caches = resolvers
	defer w.killAll()
	if err := w.start(ctx); err != nil {
		return err
	}
	return do(ctx, w)
}

// newCrowd creates the load generator, which reports each request to record.
func newCrowd(resolvers *caches, record func(simulations.Request)) (*loadgen.Generator, error) {
	d, g := resolvers.drill, resolvers.network
	o := loadgen.Options{
		Drill: d, Zone: zone, Record: record,
		Dial: func(ctx context.Context, place, network, address string) (net.Conn, error) {
			return g.Dial(ctx, placeSite(d, place), network, address)
		},
	}
	if resolvers.real {
		o.Server = resolvers.server
	}
	w := &deployment{network: g}
	for i := range d.World.Regions {
		o.Regions = append(o.Regions, loadgen.Region{Gateway: w.at(string(d.World.Regions[i].Name), gatewayPort)})
	}
	for _, ns := range d.World.Directors {
		o.Directors = append(o.Directors, loadgen.Director{DNS: w.at(ns.Name, dnsPort), Redirect: w.at(ns.Name, gatewayPort)})
	}
	return loadgen.New(o)
}

// drillRun is the state of a running drill.
type drillRun struct {
	deployment *deployment
	began      time.Time

	mu       sync.Mutex
	recorder *simulations.Recorder // guarded by mu
}

// record calls do with the recorder locked.
func (s *drillRun) record(do func(*simulations.Recorder)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do(s.recorder)
}

// finishTimeout bounds the wait for requests still in flight when the drill ends, as in the
// simulator.
const finishTimeout = 5 * time.Minute

// maxErrors is the maximum number of distinct client errors listed in a result.
const maxErrors = 6

// run runs the drill on a deployment that is ready.
func (s *drillRun) run(ctx context.Context, progress func(time.Duration)) (*simulations.Result, error) {
	d := s.deployment.drill
	ctx, cancel := context.WithTimeout(ctx, d.For+finishTimeout)
	defer cancel()
	s.began = time.Now()
	faults, stop := context.WithCancel(ctx)
	defer stop()
	g, faults := errgroup.WithContext(faults)
	for i := range d.Timeline {
		g.Go(func() error { return s.runFault(faults, &d.Timeline[i]) })
	}
	for i := range s.deployment.regions {
		g.Go(func() error { return s.sampleRegion(faults, i) })
	}
	g.Go(func() error { return s.supervise(faults, progress) })
	s.deployment.crowd.Run(faults, s.began)
	wasOver := faults.Err()
	stop()
	if err := errors.Join(g.Wait(), s.deployment.cluster.PollExit()); err != nil {
		return nil, err
	}
	if wasOver != nil {
		return nil, context.Cause(ctx)
	}
	result := s.recorder.Result(s.deployment.opts.policy(), true)
	for _, msg := range s.deployment.crowd.Errors(maxErrors) {
		result.Notes = append(result.Notes, "client error: "+msg)
	}
	return result, nil
}

// sleepUntil sleeps until the given drill time. It returns false if ctx is canceled.
func (s *drillRun) sleepUntil(ctx context.Context, at time.Duration) bool {
	return wakeup.Sleep(ctx, at-time.Since(s.began))
}

// runFault injects a fault at its start time and reverts it after its duration.
func (s *drillRun) runFault(ctx context.Context, f *simulations.Fault) error {
	if !s.sleepUntil(ctx, f.At) {
		return nil
	}
	s.event("%s", f)
	end, err := s.deployment.inject(ctx, f)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("inject %s: %w", f, err)
	}
	if f.For == 0 || !s.sleepUntil(ctx, f.At+f.For) {
		return nil
	}
	s.event("end of %s", f)
	if end != nil {
		if err := end(ctx); err != nil && ctx.Err() == nil {
			return fmt.Errorf("end fault %s: %w", f, err)
		}
	}
	return nil
}

func (s *drillRun) event(format string, args ...any) {
	at := time.Since(s.began)
	s.record(func(r *simulations.Recorder) { r.Event(at, format, args...) })
}

// supervise reports progress and fails the drill if a process exits unexpectedly.
func (s *drillRun) supervise(ctx context.Context, progress func(time.Duration)) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case exit := <-s.deployment.cluster.Exits():
			return exit
		case <-tick.C:
			if progress != nil {
				progress(min(time.Since(s.began), s.deployment.drill.For))
			}
		}
	}
}
