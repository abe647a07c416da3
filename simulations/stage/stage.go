// Package stage runs a drill on live processes: the same file as in virtual time, on
// agents, directors and simulated pods that each are a process of the one binary, with
// certificates, keys and configuration in files, and with clients who ask real name
// servers. They stand on loopback, where nothing is far from anything, or, as root, in a
// network of namespaces with the drill's distances.
package stage

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/client"
	"github.com/rhumb-lb/rhumb/simulations/crowd"
	"github.com/rhumb-lb/rhumb/simulations/rival"
	"github.com/rhumb-lb/rhumb/simulations/size"
	"github.com/rhumb-lb/rhumb/simulations/stage/triton"
)

// Options say how drills are run live. Start with [DefaultOptions].
type Options struct {
	// Bin is the binary that all processes run, and Dir an existing folder for their files.
	Bin, Dir string
	// Net is "loopback", "wan" (Linux, root), or "auto": wan where that is possible.
	Net string
	// Resolvers are "played" by the drill, as in virtual time, or "unbound": processes of that
	// program, one to each cache that clients share.
	Resolvers string
	// Triton is a folder with a real server, which all pods are then; none if it is empty.
	Triton string
	// Scale is by how much load, clients and slots to a pod are smaller than the drill's;
	// 0 is as large as the machine affords.
	Scale float64
	// Rival, if not nil, directs the clients in Rhumb's place.
	Rival *rival.Rival
	// atOnce has regions that were lost get their clients back at once, however often it was.
	atOnce bool
	// Progress, if not nil, is told how far the drill is, now and then.
	Progress func(time.Duration)
}

// DefaultOptions run this binary.
func DefaultOptions() Options { return Options{Net: "auto", Resolvers: played} }

// Run runs a drill, until ctx ends. It gives the drill as it was played, to be compared
// with the same in virtual time, and what was measured.
func Run(ctx context.Context, o Options, d *simulations.Drill) (*simulations.Drill, *simulations.Result, error) {
	played, net, err := o.plan(d)
	if err != nil {
		return nil, nil, err
	}
	o.Net = net
	if o, err = o.complete(); err != nil {
		return nil, nil, err
	}
	result, err := play(ctx, o, played)
	if err = o.clear(ctx, err); err != nil {
		return nil, nil, fmt.Errorf("drill %s, live: %w", d.Name, err)
	}
	result.Notes = append(notes(o, d), result.Notes...)
	return played, result, nil
}

// clear removes the folder, unless something went wrong: then the error names it, for the
// logs in it.
func (o Options) clear(ctx context.Context, err error) error {
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%w\n(configuration and logs are in %s)", err, o.Dir)
	}
	return errors.Join(err, os.RemoveAll(o.Dir))
}

// complete finds a binary and a folder.
func (o Options) complete() (Options, error) {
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

// Check says what of a drill can't be done live.
func Check(o Options, d *simulations.Drill) error {
	_, _, err := o.plan(d)
	return err
}

// plan is a drill as it is played, and the ground that it stands on.
func (o Options) plan(d *simulations.Drill) (*simulations.Drill, string, error) {
	by := o.Scale
	if by == 0 {
		by = size.Affordable(d)
	}
	played, err := size.Scaled(d, by)
	if err != nil {
		return nil, "", err
	}
	net, err := chooseNet(o.Net, played)
	if err != nil {
		return nil, "", err
	}
	if o.Triton != "" {
		err = triton.Check(o.Triton)
	}
	return played, net, errors.Join(can(played, o, net), checkResolvers(o.Resolvers), o.canRival(played), err)
}

// play makes the world, runs the drill, and ends the world again.
func play(ctx context.Context, o Options, d *simulations.Drill) (result *simulations.Result, err error) {
	ids := make([]regions.ID, len(d.World.Regions))
	for i := range ids {
		ids[i] = d.World.Regions[i].Name
	}
	s := &show{recorder: simulations.NewRecorder(d, ids)}
	record := func(r simulations.Request) { s.note(func(to *simulations.Recorder) { to.Request(r) }) }
	err = inWorld(ctx, o, d, record, func(ctx context.Context, w *world) error {
		s.world = w
		result, err = s.run(ctx, o.Progress)
		return err
	})
	return result, err
}

// inWorld does something in a drill's world, whose clients tell record of their requests.
func inWorld(ctx context.Context, o Options, d *simulations.Drill, record func(simulations.Request), do func(context.Context, *world) error) (err error) {
	g, err := open(ctx, o, d)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.close()) }()
	ctx, cancel := context.WithCancel(ctx)
	moving := make(chan error, 1)
	go func() { moving <- g.run(ctx) }()
	defer func() {
		cancel()
		err = errors.Join(err, <-moving)
	}()
	resolvers := &caches{drill: d, ground: g, real: o.Resolvers == unbound}
	c, err := newCrowd(resolvers, record)
	if err != nil {
		return err
	}
	w := newWorld(o, d, g, c)
	w.caches = resolvers
	defer w.end()
	if err := w.start(ctx); err != nil {
		return err
	}
	return do(ctx, w)
}

// newCrowd makes the drill's clients, who tell record of their requests.
func newCrowd(resolvers *caches, record func(simulations.Request)) (*crowd.Crowd, error) {
	d, g := resolvers.drill, resolvers.ground
	o := crowd.Options{
		Drill: d, Zone: zone, Record: record,
		Dial: func(ctx context.Context, place, network, address string) (net.Conn, error) {
			return g.dial(ctx, placeSite(d, place), network, address)
		},
	}
	if resolvers.real {
		o.Server = resolvers.server
	}
	w := &world{ground: g}
	for i := range d.World.Regions {
		o.Regions = append(o.Regions, crowd.Region{Gateway: w.at(string(d.World.Regions[i].Name), gatewayPort)})
	}
	for i := range d.World.Directors {
		name := d.World.Directors[i].Name
		o.Directors = append(o.Directors, crowd.Director{DNS: w.at(name, dnsPort), Redirect: w.at(name, gatewayPort)})
	}
	return crowd.New(o)
}

// show is a drill while it runs.
type show struct {
	world *world
	began time.Time

	mu       sync.Mutex
	recorder *simulations.Recorder // guarded by mu
}

// note tells the recorder something.
func (s *show) note(do func(*simulations.Recorder)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	do(s.recorder)
}

// afterwards is how long what is under way at the end is waited for, as in virtual time.
const afterwards = 5 * time.Minute

// mostErrors is how many kinds of errors a result tells of.
const mostErrors = 6

// run runs the drill in a world that is whole.
func (s *show) run(ctx context.Context, progress func(time.Duration)) (*simulations.Result, error) {
	d := s.world.drill
	ctx, cancel := context.WithTimeout(ctx, d.For+afterwards)
	defer cancel()
	s.began = time.Now()
	faults, over := context.WithCancel(ctx)
	defer over()
	g, faults := errgroup.WithContext(faults)
	for i := range d.Timeline {
		g.Go(func() error { return s.perform(faults, &d.Timeline[i]) })
	}
	for i := range s.world.regions {
		g.Go(func() error { return s.watch(faults, i) })
	}
	g.Go(func() error { return s.attend(faults, progress) })
	s.world.crowd.Run(faults, s.began)
	wasOver := faults.Err()
	over()
	if err := errors.Join(g.Wait(), s.world.cluster.PollExit()); err != nil {
		return nil, err
	}
	if wasOver != nil {
		return nil, context.Cause(ctx)
	}
	result := s.recorder.Result(s.world.opts.policy(), true)
	for _, said := range s.world.crowd.Errors(mostErrors) {
		result.Notes = append(result.Notes, "client error: "+said)
	}
	return result, nil
}

// until waits for a moment of the drill, and reports whether it came.
func (s *show) until(ctx context.Context, at time.Duration) bool {
	client.Pause(ctx, at-time.Since(s.began))
	return ctx.Err() == nil
}

// perform lets a fault happen, and end when its time is over.
func (s *show) perform(ctx context.Context, f *simulations.Fault) error {
	if !s.until(ctx, f.At) {
		return nil
	}
	s.event("%s", f)
	end, err := s.world.strike(ctx, f)
	if err != nil && ctx.Err() == nil {
		return fmt.Errorf("%s: %w", f, err)
	}
	if f.For == 0 || !s.until(ctx, f.At+f.For) {
		return nil
	}
	s.event("end of %s", f)
	if end != nil {
		if err := end(ctx); err != nil && ctx.Err() == nil {
			return fmt.Errorf("end of %s: %w", f, err)
		}
	}
	return nil
}

func (s *show) event(format string, args ...any) {
	at := time.Since(s.began)
	s.note(func(r *simulations.Recorder) { r.Event(at, format, args...) })
}

// attend tells of progress, and ends the drill if a process ends by itself.
func (s *show) attend(ctx context.Context, progress func(time.Duration)) error {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case stray := <-s.world.cluster.Exits():
			return stray
		case <-tick.C:
			if progress != nil {
				progress(min(time.Since(s.began), s.world.drill.For))
			}
		}
	}
}
