package admin

import (
	"crypto/tls"
	"errors"
)

// Options configure the address and authentication of an admin API.
type Options struct {
	// Listen is the listen address as IP:port. Empty disables the admin API.
	Listen string
	// Token, if not empty, must be sent as "Authorization: Bearer TOKEN". Token
	// and TLS can be reloaded.
	Token string
	// Generated means that the operator has not asked for Token. It is then not
	// needed for /metrics, or while the condition of [Mux.OpenWhile] holds.
	Generated bool
	// ReadToken, if not empty, is a second token that allows only GET and HEAD
	// requests. It requires Token, and can be reloaded.
	ReadToken string
	// TLS, if not nil, makes the API use HTTPS instead of plain HTTP.
	TLS *tls.Config
}

// Check rejects a non-loopback address unless both TLS and a token are set. It
// also rejects a ReadToken if Token is empty or equal to it.
func (o Options) Check() error {
	if o.ReadToken != "" && (o.Token == "" || o.Token == o.ReadToken) {
		return errors.New("the read-only admin token requires an admin token that differs from it")
	}
	if o.Listen == "" || (o.Token != "" && o.TLS != nil) {
		return nil
	}
	return CheckAddress(o.Listen)
}
