package service

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// pollInterval is the time between two looks at a process that starts or stops.
const pollInterval = 100 * time.Millisecond

// Serves returns nil if the gateway on this machine has a certificate and a working pod, even if it is drained. A director alone must be ready.
func Serves(ctx context.Context, cfg *config.Config) error {
	address, path, isSecure := cfg.Admin.Listen, "/readyz", cfg.Admin.TLS.CertFile != ""
	if a := cfg.Agent; a != nil {
		address, path, isSecure = a.Listen[0], "/v2/health/ready", a.TLS.CertFile != "" || a.ACME.Directory != ""
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	if ip, _ := netip.ParseAddr(host); host == "" || ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	url := "http://" + net.JoinHostPort(host, port) + path
	if isSecure {
		url = "https" + url[len("http"):]
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{
		DisableKeepAlives: true,
		TLSClientConfig:   &tls.Config{ServerName: cfg.Zone.Name, InsecureSkipVerify: true}, //nolint:gosec // the address is local, and no secret is sent
	}}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	_ = response.Body.Close()
	if response.StatusCode != http.StatusOK && (cfg.Agent == nil || !isOnlyDrained(ctx, cfg.Admin.Listen, cfg.Admin.TokenFile)) {
		return fmt.Errorf("%s answers %s", url, response.Status)
	}
	return nil
}

// isOnlyDrained reports whether the agent with the given admin API is drained, and has a pod that could take requests.
func isOnlyDrained(ctx context.Context, address, tokenFile string) bool {
	var drain struct {
		Draining bool `json:"draining"`
	}
	type model struct {
		Pods int `json:"pods_taking"`
	}
	var models []model
	c, err := adminclient.New(adminclient.Options{Address: address, TokenFile: cmp.Or(tokenFile, home.FindToken(address))})
	return err == nil && c.Get(ctx, "/api/v1/drain", &drain) == nil && drain.Draining &&
		c.Get(ctx, "/api/v1/models", &models) == nil && slices.ContainsFunc(models, func(m model) bool { return m.Pods > 0 })
}

// await returns the last error of a check that does not pass within the machine's patience.
func (m *Machine) await(ctx context.Context, check func() error) error {
	deadline := time.Now().Add(m.Patience)
	for {
		err := check()
		if err == nil || !time.Now().Before(deadline) || !wakeup.Sleep(ctx, pollInterval) {
			return err
		}
	}
}
