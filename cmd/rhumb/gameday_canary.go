package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/drill/rehearsal"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
)

// canary describes the probe request that measures the effect on clients while a drill runs against a real
// fleet.
type canary struct{ url, body, key string }

func (x *canary) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&x.url, "ask", "", "also send canary requests to this `URL`, with the host name that clients use")
	cmd.Flags().StringVar(&x.body, "body", "", "`file` with a JSON body to POST in canary requests (default: GET)")
	cmd.Flags().StringVar(&x.key, "key-file", "", "`file` with an API key for canary requests")
}

// canaryTimeout bounds a whole canary request; responses are expected to be short.
const canaryTimeout = 30 * time.Second

// newSender returns a function that sends one canary request with a fresh DNS lookup and
// connection, or nil if none are wanted. It also trusts the private CA beside the fleet's certificate.
func (x *canary) newSender(fleetCert string) (func(context.Context) gameday.Answer, error) {
	if *x == (canary{}) {
		return nil, nil
	}
	if x.url == "" {
		return nil, errors.New("--body and --key-file need --ask URL, for example https://chat.example.com/v1/models")
	}
	method, body, err := http.MethodGet, []byte(nil), error(nil)
	if x.body != "" {
		method = http.MethodPost
		const maxBody = 16 << 20 // far more than a test request needs
		body, err = userfile.ReadBytes(x.body, maxBody)
	}
	key := []byte(nil)
	if x.key != "" && err == nil {
		key, err = userfile.Read(x.key, userfile.MaxSecret)
	}
	if _, bad := url.ParseRequestURI(x.url); err != nil || bad != nil {
		return nil, errors.Join(err, bad)
	}
	transport := &http.Transport{DisableKeepAlives: true}
	if transport.TLSClientConfig, err = trustPrivateCA(fleetCert, ""); err != nil {
		return nil, err
	}
	c := &http.Client{Timeout: canaryTimeout, Transport: transport}
	return func(ctx context.Context) (a gameday.Answer) {
		start := time.Now()
		req, _ := http.NewRequestWithContext(ctx, method, x.url, bytes.NewReader(body)) // the URL was validated above
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set(usage.IDHeader, rehearsal.ProbeID+usage.RequestID(nil))
		if key != nil {
			req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(key)))
		}
		res, err := c.Do(req)
		if err != nil {
			return gameday.Answer{Err: err}
		}
		defer func() { _ = res.Body.Close() }()
		a.Region = core.RegionID(res.Header.Get("Rhumb-Region"))
		n, err := io.ReadFull(res.Body, make([]byte, 1))
		if errors.Is(err, io.EOF) {
			err = nil // empty body
		}
		if a.First = time.Since(start); n > 0 {
			_, err = io.Copy(io.Discard, res.Body)
			a.Cut = err != nil
		}
		if res.StatusCode >= http.StatusBadRequest {
			err = errors.Join(err, fmt.Errorf("unexpected status %s", res.Status))
		}
		a.Err = err
		return a
	}, nil
}
