package credential

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/gossip/operator"
	"github.com/rhumb-lb/rhumb/gossip/operatorport"
)

// GossipPort is the default port of a director.
const GossipPort = "7946"

// probeTimeout is how long the directors have to respond.
const probeTimeout = 5 * time.Second

// probePath succeeds at a director that has the fleet's changes.
const probePath = "/api/v1/changes?kind=route&name=-"

// Connect returns a client for a director, and its address. It tries those of the hints, and then the zone's name servers.
// All jobs prefer the same director, which can then refuse the later of two conflicting changes.
func (c *Credential) Connect(ctx context.Context, zone string) (*adminclient.Client, string, error) {
	client, address, failures := c.firstOf(ctx, c.Directors)
	if client == nil && zone != "" && !isRefused(failures) {
		hosts, err := nameServers(ctx, zone)
		var more []error
		client, address, more = c.firstOf(ctx, hosts)
		failures = append(append(failures, err), more...)
	}
	switch {
	case client != nil:
		return client, address, nil
	case len(failures) == 0:
		return nil, "", errors.New("the credential names no director; pass the fleet's name with --zone")
	case isRefused(failures):
		return nil, "", failures[slices.IndexFunc(failures, isRefusal)]
	default:
		return nil, "", fmt.Errorf("no director responded; each needs a gossip port (TCP) that is open to this machine, "+
			"also in gossip.allow:\n%w", errors.Join(failures...))
	}
}

func isRefusal(err error) bool { return adminclient.HasStatus(err, http.StatusForbidden) }

func isRefused(failures []error) bool { return slices.ContainsFunc(failures, isRefusal) }

func nameServers(ctx context.Context, zone string) (hosts []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	records, err := net.DefaultResolver.LookupNS(ctx, strings.TrimSuffix(zone, ".")+".")
	for _, ns := range records {
		hosts = append(hosts, net.JoinHostPort(ns.Host, GossipPort))
	}
	slices.Sort(hosts)
	return hosts, err
}

// probe is the result of asking one director.
type probe struct {
	client  *adminclient.Client
	address string
	err     error
}

// firstOf asks all hosts at once, so that any number of silent ones costs one timeout, and returns the first in their order that
// responds. A director that refuses the credential ends the search, because the next may only have missed its revocation.
func (c *Credential) firstOf(ctx context.Context, hosts []string) (client *adminclient.Client, address string, failures []error) {
	var probes sync.WaitGroup
	defer probes.Wait()
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	results := make([]chan probe, len(hosts))
	for i, host := range hosts {
		results[i] = make(chan probe, 1)
		probes.Go(func() { results[i] <- c.ask(ctx, host) })
	}
	for i, result := range results {
		p := <-result
		if p.err == nil {
			return p.client, p.address, nil
		}
		if call, ok := errors.AsType[*url.Error](p.err); ok {
			p.err = call.Err
		}
		failures = append(failures, fmt.Errorf("%s: %w", hosts[i], p.err))
		if isRefusal(p.err) {
			break
		}
	}
	return nil, "", failures
}

// ask calls a director by its IP address, which an API without a token requires.
func (c *Credential) ask(ctx context.Context, hostPort string) (p probe) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return probe{err: err}
	}
	addresses, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return probe{err: err}
	}
	slices.Sort(addresses)
	for _, ip := range addresses {
		p.address = net.JoinHostPort(ip, port)
		p.client = adminclient.Over(operatorport.JobTransport(c.Identity, c.Roots), p.address)
		p.err = adminclient.RetryConflicts(ctx, probeTimeout, func() error { return p.client.Get(ctx, probePath, new(operator.Changes)) })
		if p.err == nil || isRefusal(p.err) {
			break
		}
	}
	return p
}
