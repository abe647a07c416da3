package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/dnsserver/dnstest"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/simulations/demo/client"
	"github.com/rhumb-lb/rhumb/simulations/demo/layout"
	"github.com/rhumb-lb/rhumb/simulations/internal/tour"
)

// Check runs the smoke test and prints each step's result and duration to out. It returns
// the joined errors of the failed steps.
func (w *World) Check(ctx context.Context, out io.Writer) error {
	return tour.Run(ctx, out, []tour.Step{
		{Name: "both directors see all regions and pods", Run: w.checkReady},
		{Name: "clients on three continents query both directors over UDP and TCP", Run: w.check.GeoRouting},
		{Name: "a streamed completion follows the redirect", Run: w.checkStreaming},
		{Name: "kill -9 a pod during ten streams, then restart it", Run: w.killPod},
		{Name: "kill -9 an agent, then restart it", Run: w.failAndRestore(w.agents[regionIndex(client.Victim)].Kill)},
		{Name: "SIGSTOP an agent, then SIGCONT", Run: w.failAndRestore(w.freezeAgent)},
		{Name: "SIGTERM an agent during a stream, then restart it", Run: w.terminateAgent},
		{Name: "kill -9 a region, then restart it", Run: w.failAndRestore(func() error { return w.Kill(client.Victim) })},
		{Name: "kill -9 a director, then restart it", Run: w.killDirector},
		{Name: "kill -9 all agents and directors, then start one director from its state file", Run: w.restartFromState},
		{Name: "restart one director without its state file", Run: w.restartWithoutState},
		{Name: "reload a valid and an invalid configuration with SIGHUP", Run: w.reloadConfig},
	})
}

func (w *World) checkReady(ctx context.Context) (string, error) {
	return fmt.Sprintf("%d processes", len(w.all())), w.Ready(ctx)
}

// waitNearest waits until London is routed to its nearest region.
func (w *World) waitNearest(ctx context.Context) error {
	return w.check.WaitNearest(ctx, client.Homes[0])
}

// restore restarts every process that is down and waits for routing to recover.
func (w *World) restore(ctx context.Context) error {
	return errors.Join(w.Heal(ctx), w.waitNearest(ctx))
}

func (w *World) checkStreaming(ctx context.Context) (string, error) {
	// 50 tokens take at least 1 s, so that a scheduling delay is not mistaken for buffering.
	const tokens = 50
	first := time.Time{}
	got, err := w.client.Generate(ctx, w.opts.Layout.RedirectURL(0), client.Question{Model: "llama", Tokens: tokens, From: client.Homes[0]}, func() { first = time.Now() })
	if err != nil {
		return "", err
	}
	// A token takes at least 20 ms, so events that arrive much faster were buffered.
	if spread := time.Since(first); got.Region != client.Victim || spread < tokens/2*20*time.Millisecond {
		return "", fmt.Errorf("response was buffered or misrouted: %d events from %s arrived within %v, "+
			"want them from %s over at least %v",
			got.Events, got.Region, spread, client.Victim, tokens/2*20*time.Millisecond)
	}
	return fmt.Sprintf("%d events, delivered incrementally", got.Events), nil
}

// longStream runs for at least 4 s, long enough to span a fault.
var longStream = client.Question{Model: "llama", Tokens: 200, From: client.Homes[0]}

func (w *World) killPod(ctx context.Context) (string, error) {
	const streams = 10
	r := regionIndex(client.Victim)
	var open []*client.Stream
	for range streams {
		s, err := w.client.Open(ctx, w.opts.Layout.GatewayURL(r), longStream)
		if err != nil {
			return "", err
		}
		open = append(open, s)
	}
	victim, inFlight, err := w.busiestPod(ctx, r)
	if err != nil {
		return "", err
	}
	if err := w.pods[r][victim].Kill(); err != nil {
		return "", err
	}
	for _, s := range open {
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
	return fmt.Sprintf("all %d streams completed; %d were resumed on another pod", streams, inFlight), w.restore(ctx)
}

// busiestPod returns the pod of region r with the most requests in flight, and their number.
func (w *World) busiestPod(ctx context.Context, r int) (pod, inFlight int, err error) {
	var pods []struct {
		ID       string `json:"id"`
		InFlight int    `json:"in_flight"`
	}
	if err := getJSON(ctx, w.opts.Layout.AgentAdmin(r), "/api/v1/pods", &pods); err != nil {
		return 0, 0, err
	}
	sum := make([]int, layout.PodsPerRegion)
	for _, p := range pods { // one entry per pod and model
		for k := range sum {
			if p.ID == layout.PodName(layout.Places[r].ID, k) {
				sum[k] += p.InFlight
			}
		}
	}
	inFlight = slices.Max(sum)
	if inFlight == 0 {
		return 0, 0, errors.New("no pod has a request in flight")
	}
	return slices.Index(sum, inFlight), inFlight, nil
}

// failAndRestore returns a step that injects a fault, times the failover and restores the cluster.
func (w *World) failAndRestore(inject func() error) func(context.Context) (string, error) {
	return func(ctx context.Context) (string, error) {
		summary, err := w.check.Failover(ctx, inject)
		if err != nil {
			return "", err
		}
		at := time.Now()
		err = w.restore(ctx)
		return summary + fmt.Sprintf("\nrecovered after %.2f s", time.Since(at).Seconds()), err
	}
}

func (w *World) freezeAgent() error {
	_, err := w.agents[regionIndex(client.Victim)].Signal(syscall.SIGSTOP, false)
	return err
}

func (w *World) terminateAgent(ctx context.Context) (string, error) {
	r := regionIndex(client.Victim)
	s, err := w.client.Open(ctx, w.opts.Layout.GatewayURL(r), longStream)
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
	return fmt.Sprintf("the in-flight stream completed; the agent exited after %.1f s", took.Seconds()), w.restore(ctx)
}

// startDirector starts the first director, and returns how long it then takes to resolve name.
func (w *World) startDirector(ctx context.Context, name string) (time.Duration, error) {
	if err := w.directors[0].Start(); err != nil {
		return 0, err
	}
	at := time.Now()
	err := client.Until(ctx, func() error {
		_, err := w.client.Ask(ctx, 0, false, name, client.Homes[0])
		return err
	})
	return time.Since(at), err
}

func (w *World) killDirector(ctx context.Context) (string, error) {
	if err := w.directors[0].Kill(); err != nil {
		return "", err
	}
	if got, err := w.client.Ask(ctx, 1, false, layout.Zone, client.Homes[0]); got != client.Victim {
		return "", cmp.Or(err, fmt.Errorf("%s routes London to %s, want %s", layout.DirectorName(1), got, client.Victim))
	}
	took, err := w.startDirector(ctx, layout.Zone)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("the other director kept answering; the restarted one answered after %.2f s", took.Seconds()), w.restore(ctx)
}

// restartFromState restarts one director while no other director or agent is running. It must
// resolve model names that it can know only from its state file.
func (w *World) restartFromState(ctx context.Context) (string, error) {
	for _, p := range slices.Concat(w.directors, w.agents) {
		if err := p.Kill(); err != nil {
			return "", err
		}
	}
	took, err := w.startDirector(ctx, "mistral."+layout.Zone)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("resolved a model name from saved state after %.2f s", took.Seconds()), w.restore(ctx)
}

// restartWithoutState restarts a director without its state file and polls it for a model name.
// Until the director has learned the name, queries may time out or return SERVFAIL, but must never
// get a negative answer.
func (w *World) restartWithoutState(ctx context.Context) (string, error) {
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
	polling, giveUp := context.WithCancel(ctx)
	defer giveUp()
	err := client.Until(polling, func() error {
		short, cancel := context.WithTimeout(polling, 200*time.Millisecond)
		defer cancel()
		reply, err := dnstest.Ask(short, dnstest.Query{Server: w.opts.Layout.DNS(1), Name: "mistral." + layout.Zone, Subnet: core.Unit(client.Homes[0].Addr)})
		switch {
		case err != nil:
			unready++
			return err
		case reply.Rcode == "NOERROR" && len(reply.Addrs) > 0:
			return nil
		case reply.Rcode == "SERVFAIL":
			unready++
			return errors.New("the director answered SERVFAIL")
		default:
			giveUp() // a single negative answer fails the step
			return fmt.Errorf("negative answer for an existing name: %s with %d addresses", reply.Rcode, len(reply.Addrs))
		}
	})
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("resolved a model name after %d unanswered queries and %.2f s, with no negative answer", unready, time.Since(at).Seconds()), w.restore(ctx)
}

// reloadConfig changes a static record of the first director, then makes its configuration
// invalid.
func (w *World) reloadConfig(ctx context.Context) (string, error) {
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
		return client.Until(ctx, func() error { return w.checkTXT(ctx, want) })
	}
	renewed := strings.Replace(string(old), "all is well", "all is new", 1)
	if err := swap(renewed, "all is new"); err != nil {
		return "", err
	}
	if err := swap(strings.Replace(renewed, "zone:", "zoen:", 1), "all is new"); err != nil {
		return "", err
	}
	err = client.Until(ctx, func() error {
		if tail := w.directors[0].LastWords(); !strings.Contains(tail, "zoen") {
			return fmt.Errorf("director log does not name the invalid key: %s", tail)
		}
		return nil
	})
	if err != nil {
		return "", err
	}
	return "the new record was served; the invalid file was rejected and the record was kept", swap(string(old), "all is well")
}

// checkTXT checks the first director's static TXT record.
func (w *World) checkTXT(ctx context.Context, want string) error {
	reply, err := dnstest.Ask(ctx, dnstest.Query{Server: w.opts.Layout.DNS(0), Name: "status." + layout.Zone, Type: "TXT"})
	if err != nil {
		return err
	}
	if got := strings.Join(reply.TXT, " "); got != want {
		return fmt.Errorf("TXT record is %q, want %q", got, want)
	}
	return nil
}
