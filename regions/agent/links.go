package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
	"github.com/rhumb-lb/rhumb/regions/placement/spill"
	"github.com/rhumb-lb/rhumb/regions/proxy"
)

// This file probes the links to other regions, and reports those that are blocked or slow. Package spill decides on both.

const (
	// linksEvery is how often due probes are started.
	linksEvery = 500 * time.Millisecond
	// checkTimeout leaves a probe without a body time to connect. uploadTimeout is that of a probe with a body.
	checkTimeout  = 5 * time.Second
	uploadTimeout = 25 * time.Second
)

// probeResult is a probe that has ended.
type probeResult struct {
	spill.Probe
	err error
}

// watchLinks runs until ctx is canceled.
func (a *Agent) watchLinks(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	tick := wakeup.NewTicker(linksEvery)
	defer tick.Stop()
	uplink, results := make(chan struct{}, 1), make(chan probeResult)
	latest := map[core.RegionID]probeResult{}
	var reported []spill.Trouble
	for {
		select {
		case <-ctx.Done():
			return nil
		case r := <-results:
			latest[r.Region] = r
		case <-tick.C:
			for _, p := range a.spill.DueProbes(a.opts.Now()) {
				running.Go(func() {
					err := a.probeLink(ctx, &p, uplink)
					a.spill.Probed(a.opts.Now(), p, err == nil)
					select {
					case results <- probeResult{p, err}:
					case <-ctx.Done():
					}
				})
			}
			troubles := a.spill.Links(a.opts.Now())
			a.logLinks(reported, troubles, latest)
			a.reportLinks(troubles, latest)
			reported = troubles
		}
	}
}

// probeLink sends a probe, and updates it for [spill.Spiller.Probed]. It holds uplink while it times an upload, because
// simultaneous ones would make each other look slow.
func (a *Agent) probeLink(ctx context.Context, p *spill.Probe, uplink chan struct{}) error {
	send := func(size int, timeout time.Duration) (proxy.ProbeReply, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return a.proxy.Probe(ctx, p.Region, p.Endpoint, size, p.Bytes == 0)
	}
	reply, err := send(0, checkTimeout)
	if p.Bytes > 0 && reply.HasBody {
		uplink <- struct{}{}
		defer func() { <-uplink }()
		// The first upload takes TCP through its slow start, so that the second shows what steady traffic would get.
		for i := 0; i < 2 && reply.HasBody; i++ {
			p.Sent = a.opts.Now()
			reply, err = send(p.Bytes, uploadTimeout)
		}
	}
	if !reply.HasBody {
		p.Bytes = 0
	}
	p.LacksReceipts = !reply.SendsReceipts
	return err
}

// logLinks logs the links whose state has changed.
func (a *Agent) logLinks(before, after []spill.Trouble, latest map[core.RegionID]probeResult) {
	for _, t := range after {
		probe := latest[t.Region]
		switch {
		case slices.ContainsFunc(before, func(b spill.Trouble) bool { return b.Region == t.Region && b.Blocked == t.Blocked }):
		case t.Blocked:
			a.log.Warn("the link to another region is blocked", "to", t.Region, "address", describeAddress(probe.Endpoint), "error", probe.err)
		default:
			a.log.Warn("the link to another region is slow", "to", t.Region, "address", describeAddress(probe.Endpoint), "upload", describeRate(t))
		}
	}
	for _, t := range before {
		if !slices.ContainsFunc(after, func(b spill.Trouble) bool { return b.Region == t.Region }) {
			a.log.Info("the link to another region is no longer known to be blocked or slow", "to", t.Region)
		}
	}
}

// reportLinks gives the directors one problem for all blocked links, and one for all slow ones.
func (a *Agent) reportLinks(troubles []spill.Trouble, latest map[core.RegionID]probeResult) {
	var blocked, slow []diagnostics.FaultyLink
	for _, t := range troubles {
		probe := latest[t.Region]
		l := diagnostics.FaultyLink{To: string(t.Region), Address: describeAddress(probe.Endpoint)}
		if t.Blocked {
			l.Symptom = describeFailure(probe.err)
			blocked = append(blocked, l)
		} else {
			l.Symptom = "an upload gets " + describeRate(t)
			slow = append(slow, l)
		}
	}
	diagnostics.BlockedLinks(a.log, string(a.opts.Region), blocked)
	diagnostics.SlowLinks(a.log, string(a.opts.Region), slow)
}

// describeAddress returns an endpoint's host and port, with the IP addresses that a firewall's rules would name.
func describeAddress(e core.Endpoint) string {
	var addrs []string
	for _, addr := range e.Addrs {
		if addr.String() != e.Host {
			addrs = append(addrs, addr.String())
		}
	}
	if len(addrs) == 0 {
		return e.HostPort()
	}
	return fmt.Sprintf("%s (%s)", e.HostPort(), strings.Join(addrs, ", "))
}

func describeRate(t spill.Trouble) string { return fmt.Sprintf("%.2g Mbit/s", t.BytesPerSecond*8/1e6) }

func describeFailure(err error) string {
	if err == nil || errors.Is(err, context.DeadlineExceeded) {
		return "no response"
	}
	return err.Error()
}
