package daemon

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/reload"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// ReloadPath makes a gateway outside any fleet read its files. It responds once they are in effect.
const ReloadPath = "/api/v1/reload"

// ReloadResult is the response at ReloadPath.
type ReloadResult struct {
	// Signed is true if the gateway reads signed changes, which release 0.9.0 does not.
	Signed   bool     `json:"signed"`
	Warnings []string `json:"warnings,omitempty"`
}

// standalone is an agent outside any fleet. Its admin API also serves the dashboard and rhumb status.
type standalone struct {
	agentDaemon
	dashboard *node.Standalone
	env       *daemonEnv
	announce  func(home.Gateway)
	release   func() // frees the state directory after Run, unless it is nil
}

// agentDaemon is an agent as a [daemon].
type agentDaemon struct{ *agent.Agent }

// ReloadFailed does nothing, because the agent has no dashboard of its own.
func (agentDaemon) ReloadFailed(error) {}

// newAgentDaemon creates an agent, with a dashboard if there is no director to serve one.
func newAgentDaemon(o agent.Options, k *daemonEnv) (daemon[agent.Options], error) {
	a, err := agent.New(o)
	if err != nil || !o.Standalone {
		return agentDaemon{a}, err
	}
	defer releaseAfterReading(o.Changes)
	release, err := k.gateway.Claim()
	if err != nil {
		k.log.Info("rhumb keys and rhumb routes will not find this agent", "why", err)
		return newStandalone(a, o.TLS != nil, k, k.reload, func(home.Gateway) {}), nil
	}
	s := newStandalone(a, o.TLS != nil, k, k.reload, k.announce)
	s.release = release
	return s, nil
}

func newStandalone(a *agent.Agent, hasTLS bool, k *daemonEnv, reloadNow func(context.Context) error, announce func(home.Gateway)) standalone {
	a.Admin().Handle("POST "+ReloadPath, func(r *http.Request) (any, error) {
		switch err := reloadNow(r.Context()); {
		case errors.Is(err, reload.ErrOnlyFiles):
			return ReloadResult{Signed: true, Warnings: []string{err.Error()}}, nil
		case err != nil:
			return nil, &admin.Error{Status: http.StatusUnprocessableEntity, Err: err}
		default:
			return ReloadResult{Signed: true}, nil
		}
	})
	s := standalone{agentDaemon: agentDaemon{a}, dashboard: node.NewStandalone(a.Admin(), a.Status), env: k, announce: announce}
	s.dashboard.Backends = a.Backends
	s.dashboard.StatusUpTo = a.StatusUpTo
	s.dashboard.Logger = k.log
	s.dashboard.Gateway = "http://" + a.Addrs()[0].String()
	if hasTLS {
		s.dashboard.Gateway = "https://" + a.Addrs()[0].String()
	}
	s.announce(s.env.gateway)
	return s
}

// describeAgent returns the keys, routes and admin API of an agent outside any fleet, whose configuration is in file.
func describeAgent(cfg *config.Config, file string) home.Gateway {
	auth := &cfg.Agent.Auth
	g := home.Gateway{Command: home.Agent, Keys: absolute(auth.KeysFile), Pepper: absolute(auth.PepperFile), Keyless: auth.Mode != "keys"}
	g.HasPolicyFile = cfg.PolicyFile != ""
	g.Dir, _ = home.Dir() // without one, claiming it fails
	switch {
	case cfg.Agent.StateFile != "":
		g.Routes = absolute(cfg.Agent.StateFile + ".routes")
	case g.Dir != "":
		g.Routes = filepath.Join(g.Dir, fmt.Sprintf("routes-%08x.json", crc32.ChecksumIEEE([]byte(absolute(file)))))
	}
	g.Admin = plainAdmin(cfg, cfg.Admin.Listen)
	return g
}

// plainAdmin returns the address of an admin API, or "" if it uses TLS, whose name and CA are not known.
func plainAdmin(cfg *config.Config, listen string) string {
	if _, err := netip.ParseAddrPort(listen); err != nil || cfg.Admin.TLS.CertFile != "" {
		return ""
	}
	return listen
}

// absolute returns a path that is valid in any working directory. It leaves an empty one as it is.
func absolute(path string) string {
	if full, err := filepath.Abs(path); err == nil && path != "" {
		return full
	}
	return path
}

func (k *daemonEnv) announce(g home.Gateway) {
	if err := g.Announce(); err != nil {
		k.log.Warn("rhumb keys and rhumb routes may not find this gateway", "error", err)
	}
}

// Run runs the agent, and keeps the dashboard current until the agent has stopped.
func (s standalone) Run(ctx context.Context) error {
	if s.release != nil {
		defer s.release()
	}
	sampling, stop := context.WithCancel(context.WithoutCancel(ctx))
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer stop()
	sampler.Go(func() { _ = s.dashboard.Run(sampling) }) // it never fails
	return s.Agent.Run(ctx)
}

// Reload applies o. The caller passes an error on to ReloadFailed.
func (s standalone) Reload(o agent.Options) error {
	defer releaseAfterReading(o.Changes)
	err := s.Agent.Reload(o)
	if err == nil {
		s.dashboard.Reloaded(nil)
		s.announce(s.env.gateway)
	}
	return err
}

// ReloadFailed shows a rejected reload on the dashboard.
func (s standalone) ReloadFailed(err error) { s.dashboard.Reloaded(err) }
