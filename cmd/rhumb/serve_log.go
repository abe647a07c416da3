package main

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"syscall"
	"time"
)

// newServeLogger returns a logger of warnings for a terminal. It omits attributes
// that matter only in a fleet and adds a hint to common connection errors.
func newServeLogger(w io.Writer) *slog.Logger {
	replace := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == "component" || a.Key == "region" {
			return slog.Attr{}
		}
		switch v := a.Value.Any().(type) {
		case time.Time:
			return slog.String(a.Key, v.Format(time.TimeOnly))
		case error:
			if hint := backendHint(v); hint != "" {
				return slog.Group("", a.Key, v.Error(), "hint", hint)
			}
		}
		return a
	}
	return slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn, ReplaceAttr: replace}))
}

// backendHint returns the likely remedy for a failure to reach a backend, or "".
func backendHint(err error) string {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "start the backend or correct the port in --backend; rhumb keeps trying"
	case errors.As(err, new(*net.DNSError)):
		return "check the host name in --backend; rhumb keeps trying"
	case errors.As(err, new(tls.RecordHeaderError)):
		return "the backend does not use TLS; write http:// in --backend"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "use a host name that the certificate lists, and set SSL_CERT_FILE if its CA is private"
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "the backend closed the connection; if it uses TLS, write https:// in --backend"
	default:
		return ""
	}
}
