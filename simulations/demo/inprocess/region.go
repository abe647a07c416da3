package inprocess

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/agent"
	"github.com/rhumb-lb/rhumb/regions/agent/discovery"
	"github.com/rhumb-lb/rhumb/regions/engines/triton/tritontest"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/background"
)

// podSlots is how many sequences a simulated pod runs at a time.
const podSlots = 8

// trtllmModel runs on Triton's TensorRT-LLM backend, which reports KV cache use. The other models run on its vLLM
// backend. kvBlocks makes the cache small enough for light traffic to show.
const (
	trtllmModel = "mistral"
	kvBlocks    = 32
)

// resumeProfile returns the profile that lets a model's interrupted stream continue on another pod.
func resumeProfile(model string) resume.Profile {
	name := "vllm"
	if model == trtllmModel {
		name = "trtllm"
	}
	p, err := resume.NewProfile(name)
	if err != nil {
		panic(err) // the profiles are built in
	}
	return p
}

// site is one demo region: its pods, its agent and the gate that can block their traffic.
type site struct {
	layout.Place
	index    int
	where    layout.Layout
	identity *fleet.Identity
	gate     *gate
	pods     []*tritontest.Pod
	gossip   gossip.Options
	log      *slog.Logger
	world    *Options
	epochs   *epochs
	listen   func(ctx context.Context, network, address string) (net.Listener, error) // opens the gateway's listener
	failed   chan error                                                               // see World.failed

	mu      sync.Mutex   // held during start and stop; guards the fields below
	closed  bool         // shut down; cannot be restarted
	agent   *agent.Agent // nil while the region is killed
	stop    context.CancelFunc
	stopped chan error
}

// errShutDown is returned for commands that arrive after shutdown.
var errShutDown = errors.New("the demo has shut down; start a new one")

func (s *site) endpoint() core.Endpoint {
	at := s.where.Gateway(s.index)
	return core.Endpoint{Scheme: "http", Host: at.Addr().String(), Port: at.Port(), Addrs: []netip.Addr{at.Addr()}}
}

// makePods creates the region's pods without starting them.
func (s *site) makePods() {
	for k := range layout.PodsPerRegion {
		o := tritontest.DefaultOptions()
		o.Name = layout.PodName(s.ID, k)
		o.Addr, o.MetricsAddr = s.where.PodHTTP(s.index, k).String(), s.where.PodMetrics(s.index, k).String()
		o.GRPCAddr, o.OpenAIAddr = s.where.PodGRPC(s.index, k).String(), s.where.PodOpenAI(s.index, k).String()
		o.Logger = s.log
		for _, name := range s.Models {
			m := tritontest.DefaultModel(name)
			m.Slots = podSlots
			if name == trtllmModel {
				m.Flavour, m.KVBlocks = tritontest.TRTLLM, kvBlocks
			}
			o.Models = append(o.Models, m)
		}
		s.pods = append(s.pods, tritontest.New(o))
	}
}

// start starts the pods and the agent if they are down, and clears faults and any drain.
// It returns errShutDown after shutdown.
func (s *site) start(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fmt.Errorf("start region %s: %w", s.ID, errShutDown)
	}
	s.gate.set(false)
	s.gate.mute.Store(false)
	for _, p := range s.pods {
		p.Heal()
		if !p.Running() {
			if err := p.Start(ctx); err != nil {
				return err
			}
		}
	}
	if s.agent != nil {
		s.agent.Drain(false, "healed")
		return nil
	}
	a, err := agent.New(s.options())
	if err != nil {
		return err
	}
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	stopped := make(chan error, 1)
	s.agent, s.stop, s.stopped = a, stop, stopped
	go func() {
		err := a.Run(run)
		if err != nil && run.Err() == nil {
			err = fmt.Errorf("region %s stopped unexpectedly: %w", s.ID, err)
			select {
			case s.failed <- err:
			default: // the first error already stops the demo
			}
		}
		stopped <- err
	}()
	return nil
}

func (s *site) options() agent.Options {
	o := agent.DefaultOptions()
	o.Region, o.Location = s.ID, s.At
	o.Endpoints = []core.Endpoint{s.endpoint()}
	var pods []core.Pod
	for k := range layout.PodsPerRegion {
		p := core.Pod{ID: core.PodID(layout.PodName(s.ID, k)), HTTP: s.where.PodHTTP(s.index, k), Metrics: s.where.PodMetrics(s.index, k),
			GRPC: s.where.PodGRPC(s.index, k), OpenAI: s.where.PodOpenAI(s.index, k)}
		for _, m := range s.Models {
			p.Models = append(p.Models, core.PodModel{Name: core.ModelName(m), Slots: podSlots})
		}
		pods = append(pods, p)
	}
	for _, m := range s.Models {
		o.Models = append(o.Models, agent.Model{Name: core.ModelName(m), Route: proxy.Route{Profile: resumeProfile(m)}})
	}
	source, err := discovery.NewStatic(pods)
	if err != nil {
		panic(fmt.Sprintf("invalid demo pod list: %v", err))
	}
	o.Keys, o.DefaultKey = s.world.keys, background.DefaultKey
	o.Sources, o.Countries = []discovery.Source{source}, geo.CountryOf
	o.Listen = []string{s.where.Gateway(s.index).String()}
	o.Admin.Listen = s.where.AgentAdmin(s.index).String()
	// Let local clients simulate their location with X-Forwarded-For.
	o.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}
	o.ListenStream, o.Dial = s.listen, s.gate.dial
	o.Gossip = s.gossip
	o.Gossip.Name = string(s.ID) + "/agent-1"
	o.Gossip.Identity, o.Gossip.Bind, o.Gossip.Epochs = s.identity, s.where.AgentGossip(s.index), s.epochs
	o.Linger, o.Grace = 500*time.Millisecond, 5*time.Second
	o.Logger, o.Registry, o.Version = s.log, s.world.registry(), s.world.Version
	return o
}

// kill stops the agent and pods at once, without notifying peers.
func (s *site) kill() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.agent == nil {
		return nil
	}
	s.agent.Kill()
	for _, p := range s.pods {
		p.Crash()
	}
	err := <-s.stopped
	s.stop()
	s.agent = nil
	return err
}

func (s *site) blackHole() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return fmt.Errorf("black-hole region %s: %w", s.ID, errShutDown)
	}
	s.gate.set(true)
	return nil
}

// shutdown stops the region gracefully and permanently. The region need not have been started.
func (s *site) shutdown() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.gate.set(false)
	var err error
	if s.agent != nil {
		s.stop()
		err = <-s.stopped
		s.agent = nil
	}
	for _, p := range s.pods {
		p.Close()
	}
	if errors.Is(err, context.Canceled) {
		err = nil
	}
	return err
}

func (s *site) drain(on bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return fmt.Errorf("drain region %s: %w", s.ID, errShutDown)
	case s.agent == nil:
		return fmt.Errorf("region %s is down; heal it first", s.ID)
	}
	s.agent.Drain(on, "by rhumb demo")
	return nil
}

// slowPods slows all pods by a factor. A factor of 1 restores normal speed.
func (s *site) slowPods(factor int) {
	for _, p := range s.pods {
		p.Slow(factor)
	}
}

// epochs stores an agent's gossip epoch: a counter that increases with each restart, so that peers
// can tell new records from those of an earlier run. It keeps in memory what a real agent keeps in
// a file.
type epochs struct{ current atomic.Uint64 }

// Load implements gossip.EpochStore.
func (e *epochs) Load() (uint64, error) { return e.current.Load(), nil }

// Save implements gossip.EpochStore.
func (e *epochs) Save(n uint64) error {
	e.current.Store(n)
	return nil
}
