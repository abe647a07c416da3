// Package multidial connects to a host that has several addresses, such as those that a region publishes.
package multidial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"
)

// nextAddressAfter is how long an address may be silent before the next is tried too (RFC 8305 section 5).
const nextAddressAfter = 250 * time.Millisecond

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// First dials hostPort's port at each of addrs in order, and returns the first connection, or else the first error.
// Unlike [net.Dialer], it does not wait for a silent address to time out.
func First(ctx context.Context, dial dialFunc, network, hostPort string, addrs []netip.Addr) (net.Conn, error) {
	return race(ctx, dial, network, hostPort, nil, addrs)
}

// NameFirst is like [First], but begins with hostPort itself. It does not wait for a silent resolver either.
func NameFirst(ctx context.Context, dial dialFunc, network, hostPort string, addrs []netip.Addr) (net.Conn, error) {
	return race(ctx, dial, network, hostPort, []string{hostPort}, addrs)
}

// race dials the targets, and then hostPort's port at each of addrs.
func race(ctx context.Context, dial dialFunc, network, hostPort string, targets []string, addrs []netip.Addr) (net.Conn, error) {
	host, port, err := net.SplitHostPort(hostPort)
	if err != nil {
		return nil, err
	}
	for _, addr := range addrs {
		targets = append(targets, net.JoinHostPort(addr.Unmap().String(), port))
	}
	if len(targets) == 0 {
		return nil, errors.New(host + " has no address")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	try := func(target string) {
		conn, err := dial(ctx, network, target)
		select {
		case results <- result{conn, err}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close()
			}
		}
	}
	for pending := 0; pending > 0 || len(targets) > 0; {
		var next <-chan time.Time
		if len(targets) > 0 {
			go try(targets[0])
			targets = targets[1:]
			pending++
			next = time.After(nextAddressAfter)
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil, fmt.Errorf("connect to %s: %w", hostPort, ctx.Err())
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			pending--
			if err == nil || errors.As(err, new(*net.DNSError)) { // an address's error says more about the host
				err = r.err
			}
		}
	}
	return nil, err
}
