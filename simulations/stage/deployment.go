package stage

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/crowd"
	"github.com/rhumb-lb/rhumb/simulations/internal/cluster"
	"github.com/rhumb-lb/rhumb/simulations/process"
	"github.com/rhumb-lb/rhumb/simulations/stage/triton"
)

// world is a drill's processes.
type world struct {
	opts      Options
	drill     *simulations.Drill
	ground    ground
	crowd     *crowd.Crowd
	staff     staff
	regions   []*site
	directors []*process.Process
	caches    *caches
	resolvers []*process.Process
	cluster   *cluster.Cluster
}

// staff directs clients to regions and receives them there: Rhumb's own directors and
// agents, or others' servers in their places.
type staff interface {
	// prepare writes the files of all daemons, before they start.
	prepare(ctx context.Context) error
	// command runs the one of a director's or a region's site.
	command(site string) (bin string, args []string)
	// whole is nil when all daemons see all regions with all of their pods.
	whole(ctx context.Context) error
	// drain is an operator's word on a region.
	drain(ctx context.Context, r *site, on bool) error
	// capacity is what runs or waits in a region, and the slots of its pods that take
	// requests.
	capacity(ctx context.Context, r *site) (load, slots float64)
}

// site is a region: its agent, and its pods.
type site struct {
	world *world
	name  string
	spec  *simulations.Region
	agent *process.Process
	http  *http.Client // asks the agent's admin API

	mu   sync.Mutex // over the fields below
	pods []*pod
	made int  // pods so far
	down bool // all of it is killed
}

// newWorld is a world of which nothing runs yet.
func newWorld(o Options, d *simulations.Drill, g ground, c *crowd.Crowd) *world {
	w := &world{opts: o, drill: d, ground: g, crowd: c, cluster: cluster.New(o.Bin, o.Dir)}
	w.staff = own{w}
	if o.Rival != nil {
		w.staff = &others{own: own{w}, rival: o.Rival}
	}
	daemon := func(site string) *process.Process {
		bin, args := w.staff.command(site)
		return w.process(site, site, bin, args...)
	}
	for i := range d.World.Regions {
		spec := &d.World.Regions[i]
		r := &site{world: w, name: string(spec.Name), spec: spec}
		r.agent = daemon(r.name)
		r.http = w.client(r.name)
		w.regions = append(w.regions, r)
	}
	for i := range d.World.Directors {
		w.directors = append(w.directors, daemon(d.World.Directors[i].Name))
	}
	return w
}

// client asks what listens at a site, from there.
func (w *world) client(site string) *http.Client {
	return &http.Client{Timeout: 2 * time.Second, Transport: &http.Transport{DialContext: w.from(site)}}
}

// from connects from a site.
func (w *world) from(site string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return w.ground.dial(ctx, site, network, address)
	}
}

func (w *world) process(name, site, bin string, args ...string) *process.Process {
	bin, args = w.ground.command(site, bin, args)
	return w.cluster.Process(name, bin, args...)
}

// start writes the files and starts all processes, the pods first. What has started when it
// fails is for [world.end].
func (w *world) start(ctx context.Context) error {
	if err := w.staff.prepare(ctx); err != nil {
		return err
	}
	for _, r := range w.regions {
		if err := r.furnish(); err != nil {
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
	if err := w.ready(ctx); err != nil {
		return err
	}
	return w.startCaches() // who asks before there is an answer remembers that
}

// patience bounds the wait for a world to be whole.
const patience = 60 * time.Second

// ready waits until each director sees every region with all of its pods.
func (w *world) ready(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		err := w.staff.whole(ctx)
		if err == nil {
			return w.begin(ctx)
		}
		select {
		case s := <-w.cluster.Exits():
			return s
		case <-ctx.Done():
			return fmt.Errorf("cluster not ready after %v: %w", patience, err)
		case <-tick.C:
		}
	}
}

// begin puts the world into the state in which its drill begins.
func (w *world) begin(ctx context.Context) error {
	for _, r := range w.regions {
		if r.spec.Drained {
			if err := w.staff.drain(ctx, r, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// call sends an order, or asks for a value, in JSON.
func call(ctx context.Context, c *http.Client, method string, at netip.AddrPort, path string, in, out any) error {
	var body io.Reader = http.NoBody
	if in != nil {
		text, err := json.Marshal(in)
		if err != nil {
			return err
		}
		body = strings.NewReader(string(text))
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+at.String()+path, body)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(res.Body, 1<<20))
	if err == nil && res.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, res.Status, text)
	}
	if err != nil || out == nil {
		return err
	}
	return json.Unmarshal(text, out)
}

// end kills all processes: nothing that they have is worth waiting for.
func (w *world) end() {
	all := slices.Concat(w.directors, w.resolvers)
	for _, r := range w.regions {
		all = append(all, r.agent)
		r.mu.Lock()
		for _, p := range r.pods {
			all = append(all, p.process)
		}
		r.mu.Unlock()
		r.http.CloseIdleConnections()
	}
	cluster.KillAll(all)
	triton.Sweep(w.memory())
}

// memory begins the names of what shared memory the world's processes have.
func (w *world) memory() string { return filepath.Base(w.opts.Dir) + "_" }
