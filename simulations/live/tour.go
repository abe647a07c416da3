package live

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/simulations/client"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
	"github.com/rhumb-lb/rhumb/simulations/layout"
	"github.com/rhumb-lb/rhumb/simulations/process"
)

// Check runs the tour and reports to out: each step with its time. The error
// joins the steps that failed.
func (w *World) Check(ctx context.Context, out io.Writer) error {
	return tour.Run(ctx, out, []tour.Step{
		{Name: "both directors see all regions and pods", Run: w.up},
		{Name: "clients on three continents query both directors over UDP and TCP", Run: w.check.GeoRouting},
		{Name: "a streamed completion follows the redirect", Run: w.streamed},
		{Name: "kill -9 a pod during ten streams, then restart it", Run: w.podKilled},
		{Name: "kill -9 an agent, then restart it", Run: w.agentKilled},
		{Name: "SIGSTOP an agent, then SIGCONT", Run: w.agentStopped},
		{Name: "SIGTERM an agent during a stream, then restart it", Run: w.agentEnded},
		{Name: "kill -9 a region, then restart it", Run: w.regionKilled},
		{Name: "kill -9 a director, then restart it", Run: w.directorKilled},
		{Name: "kill -9 all agents and directors, then start one director from its state file", Run: w.alone},
		{Name: "restart one director without its state file", Run: w.empty},
		{Name: "reload a valid and an invalid configuration with SIGHUP", Run: w.reloaded},
	})
}

func (w *World) up(ctx context.Context) (string, error) {
	return fmt.Sprintf("%d processes", len(w.all())), w.Ready(ctx)
}

// home waits until London is sent to the victim.
func (w *World) home(ctx context.Context) error {
	return w.check.WaitNearest(ctx, client.Homes[0])
}

// healed brings back what does not run.
func (w *World) healed(ctx context.Context) error { return errors.Join(w.Heal(ctx), w.home(ctx)) }

func (w *World) streamed(ctx context.Context) (string, error) {
	const tokens = 8
	first := time.Time{}
	got, err := w.client.Generate(ctx, w.opts.Layout.RedirectURL(0), client.Question{Model: "llama", Tokens: tokens, From: client.Homes[0]}, func() { first = time.Now() })
	if err != nil {
		return "", err
	}
	// A token takes 20 ms and more. The first event must have come before the last
	// was made.
	if spread := time.Since(first); got.Region != client.Victim || spread < tokens/2*20*time.Millisecond {
		return "", fmt.Errorf("response was buffered or misrouted: %d events from %s arrived within %v", got.Events, got.Region, spread)
	}
	return fmt.Sprintf("%d events, delivered incrementally", got.Events), nil
}

// long is a stream of London's that outlasts a fault: 4 s and more.
var long = client.Question{Model: "llama", Tokens: 200, From: client.Homes[0]}

func (w *World) podKilled(ctx context.Context) (string, error) {
	const streams = 10
	r := region(client.Victim)
	var under []*client.Stream
	for range streams {
		s, err := w.client.Open(ctx, w.opts.Layout.GatewayURL(r), long)
		if err != nil {
			return "", err
		}
		under = append(under, s)
	}
	victim, has, err := w.busiest(ctx, r)
	if err != nil {
		return "", err
	}
	if err := w.pods[r][victim].Kill(); err != nil {
		return "", err
	}
	for _, s := range under {
		if err := s.Wait(ctx); err != nil {
			return "", err
		}
		if s.Err != nil {
			return "", fmt.Errorf("stream did not survive the loss of its pod: %w", s.Err)
		}
	}
	if _, err := w.client.Generate(ctx, w.opts.Layout.GatewayURL(r), client.Question{Model: "llama", Tokens: 4, From: client.Homes[0]}, nil); err != nil {
		return "", fmt.Errorf("request after the loss of one pod: %w", err)
	}
	return fmt.Sprintf("all %d streams completed; %d were resumed on another pod", streams, has), w.healed(ctx)
}

// busiest is the pod of a region with the most requests in flight, and how many.
func (w *World) busiest(ctx context.Context, r int) (pod, inFlight int, err error) {
	var pods []struct {
		ID       string `json:"id"`
		InFlight int    `json:"in_flight"`
	}
	if err := get(ctx, w.opts.Layout.AgentAdmin(r), "/api/v1/pods", &pods); err != nil {
		return 0, 0, err
	}
	sum := make([]int, layout.PodsPerRegion)
	for _, p := range pods { // once for each of its models
		for k := range sum {
			if p.ID == layout.PodName(layout.Places[r].ID, k) {
				sum[k] += p.InFlight
			}
		}
	}
	for k, n := range sum {
		if n > inFlight {
			pod, inFlight = k, n
		}
	}
	if inFlight == 0 {
		return 0, 0, errors.New("no pod has a request in flight")
	}
	return pod, inFlight, nil
}

// lost strikes and says how long new answers named the victim, then heals.
func (w *World) lost(ctx context.Context, strike func() error) (string, error) {
	saw, err := w.check.Failover(ctx, strike)
	if err != nil {
		return "", err
	}
	at := time.Now()
	if err := w.healed(ctx); err != nil {
		return "", err
	}
	return saw + fmt.Sprintf("\nrecovered after %.2f s", time.Since(at).Seconds()), nil
}

func (w *World) agentKilled(ctx context.Context) (string, error) {
	return w.lost(ctx, w.agents[region(client.Victim)].Kill)
}

func (w *World) agentStopped(ctx context.Context) (string, error) {
	return w.lost(ctx, func() error {
		_, err := w.agents[region(client.Victim)].Signal(syscall.SIGSTOP, false)
		return err
	})
}

func (w *World) regionKilled(ctx context.Context) (string, error) {
	return w.lost(ctx, func() error { return w.Kill(client.Victim) })
}

func (w *World) agentEnded(ctx context.Context) (string, error) {
	r := region(client.Victim)
	s, err := w.client.Open(ctx, w.opts.Layout.GatewayURL(r), long)
	if err != nil {
		return "", err
	}
	at := time.Now()
	if err := w.agents[r].Stop(ctx); err != nil {
		return "", err
	}
	took := time.Since(at)
	if err := s.Wait(ctx); err != nil {
		return "", err
	}
	if s.Err != nil {
		return "", fmt.Errorf("in-flight stream: %w", s.Err)
	}
	return fmt.Sprintf("the in-flight stream completed; the agent exited after %.1f s", took.Seconds()), w.healed(ctx)
}

// query asks a director's name server for an address without judging the answer.
func (w *World) query(ctx context.Context, d int, name string) (dnstest.Reply, error) {
	return dnstest.Ask(ctx, dnstest.Query{Server: w.opts.Layout.DNS(d), Name: name, Subnet: regions.Unit(client.Homes[0].Addr)})
}

// answers waits until a director answers a name with an address, and says how
// long that took.
func (w *World) answers(ctx context.Context, d int, name string) (time.Duration, error) {
	at := time.Now()
	err := client.Until(ctx, func() error {
		_, err := w.client.Ask(ctx, d, false, name, client.Homes[0])
		return err
	})
	return time.Since(at), err
}

func (w *World) directorKilled(ctx context.Context) (string, error) {
	if err := w.directors[0].Kill(); err != nil {
		return "", err
	}
	if err := w.sentBy(ctx, 1); err != nil {
		return "", err
	}
	if err := w.directors[0].Start(); err != nil {
		return "", err
	}
	took, err := w.answers(ctx, 0, layout.Zone)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("the other director kept answering; the restarted one answered after %.2f s", took.Seconds()), w.healed(ctx)
}

// sentBy is nil when one director sends London to the victim.
func (w *World) sentBy(ctx context.Context, d int) error {
	got, err := w.client.Ask(ctx, d, false, layout.Zone, client.Homes[0])
	if err == nil && got != client.Victim {
		err = fmt.Errorf("%s routes London to %s, want %s", layout.DirectorName(d), got, client.Victim)
	}
	return err
}

// alone restarts one director with nothing but its file: no other director and no
// agent is there. It must answer, for the names that it learnt too.
func (w *World) alone(ctx context.Context) (string, error) {
	for _, p := range append(append([]*process.Process{}, w.directors...), w.agents...) {
		if err := p.Kill(); err != nil {
			return "", err
		}
	}
	if err := w.directors[0].Start(); err != nil {
		return "", err
	}
	took, err := w.answers(ctx, 0, "mistral."+layout.Zone)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("resolved a model name from saved state after %.2f s", took.Seconds()), w.healed(ctx)
}

// empty starts a director without its file while it is asked for a learnt name:
// it may be silent or fail, but must not deny the name.
func (w *World) empty(ctx context.Context) (string, error) {
	if err := w.directors[1].Kill(); err != nil {
		return "", err
	}
	if err := os.Remove(w.cluster.Path(layout.DirectorName(1) + ".state")); err != nil {
		return "", err
	}
	if err := w.directors[1].Start(); err != nil {
		return "", err
	}
	var unready int
	at := time.Now()
	asking, giveUp := context.WithCancel(ctx)
	defer giveUp()
	err := client.Until(asking, func() error {
		short, cancel := context.WithTimeout(asking, 200*time.Millisecond)
		defer cancel()
		reply, err := w.query(short, 1, "mistral."+layout.Zone)
		switch {
		case err != nil:
			unready++
			return err
		case reply.Rcode == "NOERROR" && len(reply.Addrs) > 0:
			return nil
		case reply.Rcode == "SERVFAIL":
			unready++
			return errors.New("SERVFAIL")
		default:
			giveUp() // once is too often
			return fmt.Errorf("negative answer for an existing name: %s with %d addresses", reply.Rcode, len(reply.Addrs))
		}
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("resolved a model name after %d unanswered queries and %.2f s, with no negative answer", unready, time.Since(at).Seconds()), w.healed(ctx)
}

// reloaded changes a static record of the first director, then breaks its file.
func (w *World) reloaded(ctx context.Context) (string, error) {
	path := w.cluster.Path(layout.DirectorName(0) + ".yaml")
	old, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	swap := func(text, want string) error {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return err
		}
		if _, err := w.directors[0].Signal(syscall.SIGHUP, false); err != nil {
			return err
		}
		return client.Until(ctx, func() error { return w.says(ctx, want) })
	}
	renewed := strings.Replace(string(old), "all is well", "all is new", 1)
	if err := swap(renewed, "all is new"); err != nil {
		return "", err
	}
	if err := swap(strings.Replace(renewed, "zone:", "zoen:", 1), "all is new"); err != nil {
		return "", err
	}
	err = client.Until(ctx, func() error {
		if said := w.directors[0].LastWords(); !strings.Contains(said, "zoen") {
			return fmt.Errorf("director log does not name the invalid key: %s", said)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	return "the new record was served; the invalid file was rejected and the record was kept", swap(string(old), "all is well")
}

// says is nil when the first director's static record has the text.
func (w *World) says(ctx context.Context, want string) error {
	reply, err := dnstest.Ask(ctx, dnstest.Query{Server: w.opts.Layout.DNS(0), Name: "status." + layout.Zone, Type: "TXT"})
	if err != nil {
		return err
	}
	if got := strings.Join(reply.TXT, " "); got != want {
		return fmt.Errorf("TXT record is %q, want %q", got, want)
	}
	return nil
}
