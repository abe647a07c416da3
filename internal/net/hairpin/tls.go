package hairpin

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/internal/net/multidial"
)

// TLSDialer is for commands, which do not know their machine's public address. If an address fails or is slow, the
// returned function also tries its port on the loopback interface. config must therefore accept only the intended
// server. The timeout applies to each handshake. An error is always that of the given address.
func TLSDialer(dial hostnet.DialFunc, config *tls.Config, timeout time.Duration) hostnet.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		failure := make(chan error, 1)
		try := func(ctx context.Context, network, target string) (net.Conn, error) {
			conn, err := dial(ctx, network, target)
			if err == nil {
				conn, err = handshake(ctx, conn, config, timeout)
			}
			if err != nil && target == address {
				failure <- err
			}
			return conn, err
		}
		conn, err := multidial.NameFirst(ctx, try, network, address, loopbackFor(address))
		if err != nil && len(failure) > 0 {
			err = <-failure
		}
		return conn, err
	}
}

// loopbackFor returns the loopback address of an address's family, or none if it is one itself.
func loopbackFor(address string) []netip.Addr {
	switch to, _ := netip.ParseAddrPort(address); { // a host name leaves it zero
	case to.Addr().IsLoopback():
		return nil
	case to.Addr().Is6():
		return []netip.Addr{netip.IPv6Loopback()}
	default:
		return []netip.Addr{ipv4Loopback}
	}
}

func handshake(ctx context.Context, conn net.Conn, config *tls.Config, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	secure := tls.Client(conn, config)
	if err := secure.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("TLS handshake: %w", err)
	}
	return secure, nil
}
