// Package livetls provides a server TLS configuration that can be replaced at
// run time without affecting established connections.
package livetls

import (
	"crypto/tls"
	"errors"
	"sync/atomic"
)

// Config holds a TLS configuration that can be replaced. Its zero value has TLS
// disabled.
type Config struct {
	current atomic.Pointer[tls.Config]
}

// ErrSwitched is returned for an attempt to turn TLS on or off on a running
// listener.
var ErrSwitched = errors.New("only a restart can switch TLS on or off")

// New returns a Config that holds c. Nil disables TLS.
func New(c *tls.Config) *Config {
	var l Config
	l.current.Store(c)
	return &l
}

// On reports whether TLS is enabled.
func (l *Config) On() bool { return l.current.Load() != nil }

// Allows returns [ErrSwitched] if replacing the configuration with c would turn
// TLS on or off.
func (l *Config) Allows(c *tls.Config) error {
	if l.On() != (c != nil) {
		return ErrSwitched
	}
	return nil
}

// Set replaces the configuration. c must pass [Config.Allows].
func (l *Config) Set(c *tls.Config) { l.current.Store(c) }

// Server returns a listener config that uses the current configuration for each
// handshake. protocols are offered by ALPN (RFC 7301) in order of preference.
func (l *Config) Server(protocols ...string) *tls.Config {
	// Each connection keeps its configuration, so they share one until it is replaced.
	type derived struct{ from, config *tls.Config }
	var latest atomic.Pointer[derived]
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		NextProtos: protocols,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			current, d := l.current.Load(), latest.Load()
			if d == nil || d.from != current {
				d = &derived{current, current.Clone()}
				d.config.NextProtos = protocols
				latest.Store(d)
			}
			return d.config, nil
		},
	}
}

// HTTPServer is [Config.Server] for HTTP/1.1 and HTTP/2. A client that offers both gets HTTP/1.1 if it asks for a name that
// fails over, because with HTTP/2 it would send all later requests into a dead connection, and never ask DNS again.
func (l *Config) HTTPServer(failsOver func(serverName string) bool) *tls.Config {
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
