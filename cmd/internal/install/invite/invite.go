// Package invite carries one request and response between a new machine and the machine that holds the fleet's CA key.
//
// An invitation names the inviter's address and holds a secret and a hash of the CA certificate. The inviter presents
// that certificate itself in a TLS 1.3 handshake, so the secret goes only to a holder of the CA key, not to any member.
// Invitations exist only in the inviter's memory, and end with its process.
package invite

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/net/hairpin"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
)

const (
	// path includes the protocol version.
	path = "/v1/join"
	// pinSize and secretSize are in bytes. Their sum is a multiple of three, so that every character of
	// the encoding is significant.
	pinSize, secretSize = 20, 16
	// maxResponse allows for a keys file with several hundred thousand API keys.
	maxResponse = 128 << 20
	// exchangeTimeout bounds the whole exchange, and connectTimeout its start.
	exchangeTimeout = time.Minute
	connectTimeout  = 10 * time.Second
)

// Invitation admits one machine. Its text form is NAME@HOST:PORT/CODE.
type Invitation struct {
	// Name is the machine's region or, if it has none, its director.
	Name    string
	Address string

	code [pinSize + secretSize]byte
}

// Text returns the invitation, including its secret.
func (i Invitation) Text() string {
	return i.Name + "@" + i.Address + "/" + base64.RawURLEncoding.EncodeToString(i.code[:])
}

// Parse reads the text form. Its error does not repeat the text, which holds a secret.
func Parse(text string) (i Invitation, err error) {
	name, rest, _ := strings.Cut(strings.TrimSpace(text), "@")
	address, code, _ := strings.Cut(rest, "/")
	decoded, err := base64.RawURLEncoding.DecodeString(code)
	if err != nil || len(decoded) != len(i.code) || core.RegionID(name).Validate() != nil || CheckAddress(address) != nil {
		return i, errors.New("the invitation is not of the form NAME@HOST:PORT/CODE; copy the whole line that rhumb invite printed")
	}
	i.Name, i.Address = name, address
	copy(i.code[:], decoded)
	return i, nil
}

// CheckAddress returns an error unless address can be the inviter's address in an invitation.
func CheckAddress(address string) error {
	u, err := url.Parse("https://" + address)
	if err != nil || u.Host != address || u.Hostname() == "" || u.Port() == "" || net.ParseIP(u.Hostname()).IsUnspecified() {
		return fmt.Errorf("%q is not an address that other machines can connect to; write HOST:PORT", address)
	}
	return nil
}

// Pins reports whether the invitation is from the CA with this DER certificate.
func (i Invitation) Pins(der []byte) bool {
	sum := sha256.Sum256(der)
	return bytes.Equal(sum[:pinSize], i.code[:pinSize])
}

var errWrongCA = errors.New("the server does not hold the CA that the invitation names; the invitation was altered or is for another fleet")

// Redeem sends a request to the inviter and returns its response. After a success the invitation is used up.
func (i Invitation) Redeem(ctx context.Context, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "https://"+i.Address+path, bytes.NewReader(request))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+i.Text())
	pinned := &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, // VerifyConnection checks the pin instead
		VerifyConnection: func(s tls.ConnectionState) error {
			if !i.Pins(s.PeerCertificates[0].Raw) {
				return errWrongCA
			}
			return nil
		},
	}
	dial := hostnet.Dialer(&net.Dialer{Timeout: connectTimeout})
	transport := &http.Transport{DialTLSContext: hairpin.TLSDialer(dial, pinned, connectTimeout), DisableKeepAlives: true}
	resp, err := transport.RoundTrip(req)
	if cause, ok := errors.AsType[*net.OpError](err); ok && cause.Op == "dial" {
		return nil, fmt.Errorf("%w; either the invitation was used or has expired and rhumb invite has ended, or a firewall blocks this port", err)
	} else if err != nil {
		return nil, fmt.Errorf("join through %s: %w", i.Address, err)
	}
	defer func() { _ = resp.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponse))
	switch {
	case err != nil:
		return nil, fmt.Errorf("read the response of %s: %w; get a new invitation with rhumb invite %s", i.Address, err, i.Name)
	case resp.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("%s refused: %.500s", i.Address, bytes.TrimSpace(body))
	}
	return body, nil
}
