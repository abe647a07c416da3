package liverun

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/demo/process"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
	"github.com/rhumb-lb/rhumb/simulations/internal/jsonapi"
	"github.com/rhumb-lb/rhumb/simulations/liverun/loadgen"
	"github.com/rhumb-lb/rhumb/simulations/liverun/triton"
)

// deployment is the set of processes that a drill runs on.
type deployment struct {
	opts      Options
	drill     *simulations.Drill
	network   network
	crowd     *loadgen.Generator
	stack     routingStack
	regions   []*site
	directors []*process.Process
	daemons   map[string]*process.Process // agents and directors, by site
	caches    *caches
	resolvers []*process.Process
	cluster   *cluster.Cluster
}

// routingStack is the routing software under test: Rhumb's directors and agents, or third-party
// servers in their place.
type routingStack interface {
	// prepare writes the files of all daemons, before they start.
	prepare(ctx context.Context) error
	// command returns the command line of the daemon at a director's or region's site.
	command(site string) (bin string, args []string)
	// checkReady returns an error unless the daemons see every region and pod.
	checkReady(ctx context.Context) error
	// drain drains or undrains a region as an operator would.
	drain(ctx context.Context, r *site, on bool) error
	// capacity returns a region's running and queued requests, and the slots of its serving
	// pods.
	capacity(ctx context.Context, r *site) (load, slots float64)
}

// site is a region with its agent and pods.
type site struct {
	deployment *deployment
	name       string
	spec       *simulations.Region
	agent      *process.Process

	mu   sync.Mutex // guards the fields below
	pods []*pod
	made int // number of pods created so far
}

// newDeployment creates a deployment without starting any process.
func newDeployment(o Options, d *simulations.Drill, g network, c *loadgen.Generator) *deployment {
	w := &deployment{opts: o, drill: d, network: g, crowd: c, cluster: cluster.New(o.Bin, o.Dir)}
	w.stack = rhumbStack{w}
	if o.Rival != nil {
		w.stack = &thirdPartyStack{rhumbStack: rhumbStack{w}, rival: o.Rival}
	}
	w.daemons = map[string]*process.Process{}
	for _, s := range daemonSites(d) {
		bin, args := w.stack.command(s.name)
		w.daemons[s.name] = w.process(s.name, s.name, bin, args...)
	}
	for i, r := range d.World.Regions {
		w.regions = append(w.regions, &site{deployment: w, name: string(r.Name), spec: &d.World.Regions[i], agent: w.daemons[string(r.Name)]})
	}
	for _, director := range d.World.Directors {
		w.directors = append(w.directors, w.daemons[director.Name])
	}
	return w
}

// call calls an API from inside a site; see [jsonapi.Client.Call].
func (w *deployment) call(ctx context.Context, site, method string, at netip.AddrPort, path string, in, out any) error {
	return jsonapi.Client{Timeout: 2 * time.Second, Dial: w.dialerFrom(site)}.Call(ctx, method, "http://"+at.String()+path, in, out)
}

// get reads from the admin API of a site's daemon.
func (w *deployment) get(ctx context.Context, site, path string, out any) error {
	return w.call(ctx, site, http.MethodGet, w.network.admin(site), path, nil, out)
}

// dialerFrom returns a dial function that connects from inside a site.
func (w *deployment) dialerFrom(site string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return w.network.Dial(ctx, site, network, address)
	}
}

func (w *deployment) process(name, site, bin string, args ...string) *process.Process {
	bin, args = w.network.command(site, bin, args)
	return w.cluster.Process(name, bin, args...)
}

// start writes the files and starts all processes, pods first. The caller must call
// killAll even if start fails.
func (w *deployment) start(ctx context.Context) error {
	if err := w.stack.prepare(ctx); err != nil {
		return err
	}
	for _, r := range w.regions {
		if err := r.startPods(); err != nil {
			return err
		}
	}
	if err := cluster.StartAll(w.directors); err != nil {
		return err
	}
	for _, r := range w.regions {
		if err := r.agent.Start(); err != nil {
			return err
		}
	}
	if err := w.cluster.WaitReady(ctx, readyTimeout, w.stack.checkReady); err != nil {
		return err
	}
	for _, r := range w.regions {
		if r.spec.Drained {
			if err := w.stack.drain(ctx, r, true); err != nil {
				return err
			}
		}
	}
	return w.startCaches() // last, so that resolvers do not cache startup failures
}

const readyTimeout = 60 * time.Second

// killAll kills every process. None has state that needs a graceful stop.
func (w *deployment) killAll() {
	all := slices.Concat(w.directors, w.resolvers)
	for _, r := range w.regions {
		all = append(all, r.agent)
		for _, p := range r.targetPods(&simulations.Fault{}) {
			all = append(all, p.process)
		}
	}
	cluster.KillAll(all)
	triton.Sweep(w.shmPrefix())
}

// shmPrefix returns the name prefix of the deployment's shared memory segments.
func (w *deployment) shmPrefix() string { return filepath.Base(w.opts.Dir) + "_" }
