package multidial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

var (
	silent  = netip.MustParseAddr("192.0.2.1")
	refuses = netip.MustParseAddr("192.0.2.2")
	accepts = netip.MustParseAddr("192.0.2.3")

	errRefused = errors.New("refused")
)

func fakeDial(ctx context.Context, _, address string) (net.Conn, error) {
	switch netip.MustParseAddrPort(address).Addr() {
	case silent:
		<-ctx.Done()
		return nil, ctx.Err()
	case accepts:
		conn, _ := net.Pipe()
		return conn, nil
	default:
		return nil, errRefused
	}
}

func TestFirst(t *testing.T) {
	const timeout = 2 * time.Second
	for _, c := range []struct {
		name  string
		addrs []netip.Addr
		took  time.Duration
		err   error
	}{
		{name: "the first accepts", addrs: []netip.Addr{accepts, silent}},
		{name: "a refusal costs no time", addrs: []netip.Addr{refuses, accepts}},
		{name: "a silent address is passed", addrs: []netip.Addr{silent, accepts}, took: nextAddressAfter},
		{name: "all refuse", addrs: []netip.Addr{refuses, refuses}, err: errRefused},
		{name: "all stay silent", addrs: []netip.Addr{silent, silent}, took: timeout, err: context.DeadlineExceeded},
	} {
		virtualtime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			_, err := First(ctx, fakeDial, "tcp", "region.test:443", c.addrs)
			if !errors.Is(err, c.err) {
				t.Errorf("%s: got %v, want %v", c.name, err, c.err)
			}
			if took := time.Since(began); took != c.took {
				t.Errorf("%s: took %v, want %v", c.name, took, c.took)
			}
		})
	}
}

func TestFirstWithoutAddresses(t *testing.T) {
	if _, err := First(t.Context(), fakeDial, "tcp", "region.test:443", nil); err == nil {
		t.Error("connected")
	}
}
