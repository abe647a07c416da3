package admin

import (
	"crypto/tls"
	"errors"
	"sync/atomic"
)

// LiveTLS holds a server's TLS configuration, which can be replaced without affecting established
// connections. Its zero value has TLS disabled.
type LiveTLS struct {
	current atomic.Pointer[tls.Config]
}

// ErrTLSSwitched is returned for an attempt to turn TLS on or off on a running
// listener.
var ErrTLSSwitched = errors.New("only a restart can switch TLS on or off")

// NewLiveTLS returns a LiveTLS that holds c. Nil disables TLS.
func NewLiveTLS(c *tls.Config) *LiveTLS {
	var l LiveTLS
	l.current.Store(c)
	return &l
}

// On reports whether TLS is enabled.
func (l *LiveTLS) On() bool { return l.current.Load() != nil }

// Allows returns [ErrTLSSwitched] if replacing the configuration with c would turn
// TLS on or off.
func (l *LiveTLS) Allows(c *tls.Config) error {
	if l.On() != (c != nil) {
		return ErrTLSSwitched
	}
	return nil
}

// Set replaces the configuration. c must pass [LiveTLS.Allows].
func (l *LiveTLS) Set(c *tls.Config) { l.current.Store(c) }

// Server returns a listener config that uses the current configuration for each
// handshake. protocols are offered by ALPN (RFC 7301) in order of preference. A configuration's own
// GetConfigForClient comes first.
func (l *LiveTLS) Server(protocols ...string) *tls.Config {
	// Each connection keeps its configuration, so they share one until it is replaced.
	type derived struct{ from, config *tls.Config }
	var latest atomic.Pointer[derived]
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: protocols,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			current, d := l.current.Load(), latest.Load()
			if current.GetConfigForClient != nil {
				if own, err := current.GetConfigForClient(hello); own != nil || err != nil {
					return own, err
				}
			}
			if d == nil || d.from != current {
				d = &derived{current, current.Clone()}
				d.config.NextProtos = protocols
				latest.Store(d)
			}
			return d.config, nil
		},
	}
}

// HTTPServer is [LiveTLS.Server] for HTTP/1.1 and HTTP/2. A client that offers both gets HTTP/1.1 if it asks for a name that
// fails over, because with HTTP/2 it would send all later requests into a dead connection, and never ask DNS again.
func (l *LiveTLS) HTTPServer(failsOver func(serverName string) bool) *tls.Config {
	config, http1First := l.Server("h2", "http/1.1"), l.Server("http/1.1", "h2").GetConfigForClient
	http2First := config.GetConfigForClient
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName != "" && failsOver(hello.ServerName) {
			return http1First(hello)
		}
		return http2First(hello)
	}
	return config
}
