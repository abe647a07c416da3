package daemon

import (
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/handover"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// Agent returns the function that prepares an agent.
func Agent(rule home.KeyRule) PrepareFunc { return agentRole(rule).prepare }

// Director returns the function that prepares a director.
func Director() PrepareFunc { return nameFollower{directorRole(), advertisedPoll}.prepare }

func agentRole(rule home.KeyRule) role[agent.Options] {
	process := handover.NewFirst()
	return role[agent.Options]{
		name: "agent", keyRule: rule, process: process,
		options: func(cfg *config.Config, k *daemonEnv) (agent.Options, error) {
			if err := CheckAgentKeys(cfg, rule); err != nil {
				return agent.Options{}, err
			}
			o, err := agentOptions(cfg, k)
			if err == nil {
				err = k.usePolicyFile(cfg, func(f *accessfile.File) error { return f.ConfigureAgent(&o) })
			}
			if err == nil {
				err = k.keepUsage(cfg, &o)
			}
			if err != nil {
				return o, err
			}
			limitKeyless(cfg, rule, &o)
			tokenFile := k.protectAdmin(cfg, &o.Admin, home.TokenNameAt(cfg.Admin.Listen))
			if o.Standalone {
				k.gateway = describeAgent(cfg, k.file)
				k.gateway.Usage, k.gateway.Limits, k.gateway.TokenFile = absolute(o.Usage.File), absolute(o.StateFile), tokenFile
				signed, err := k.gateway.Store().Read()
				if err != nil {
					return o, err
				}
				o.Changes = signed.Set
			}
			return o, nil
		},
		start: func(o agent.Options, k *daemonEnv) (daemon[agent.Options], error) {
			listenThrough(process, &o)
			return newAgentDaemon(o, k)
		},
		credentials: agentCredentials,
		watched: func(cfg *config.Config, file string) []string {
			if g := describeAgent(cfg, file); cfg.IsStandalone() {
				return []string{g.Store().Path(), g.Routes}
			}
			return nil
		},
		stored: func(cfg *config.Config, file string) home.Gateway {
			if g := describeAgent(cfg, file); cfg.IsStandalone() {
				return home.Gateway{Command: g.Command, Dir: g.Dir, Routes: g.Routes}
			}
			return home.Gateway{}
		},
	}
}

// listenThrough makes a gateway take over the sockets of the previous process, and leave its own to the next.
func listenThrough(process *handover.Process, o *agent.Options) {
	if o.ListenStream == nil {
		o.ListenStream = hostnet.Listen
	}
	keep := o.Listen
	if o.TLS == nil && !o.Standalone {
		// Without a handshake that times out, a client would wait here although another region could serve it.
		keep = nil
	}
	o.ListenStream = process.ListenGateway(o.ListenStream, keep)
}

func agentOptions(cfg *config.Config, k *daemonEnv) (agent.Options, error) {
	o, err := cfg.AgentOptions(time.Now())
	if err != nil {
		return o, err
	}
	o.Logger, o.Registry, o.Version = k.log, k.registry, k.build.Version
	return o, k.secureGateway(cfg, &o)
}

func directorRole() role[node.Options] {
	return role[node.Options]{
		name: "director",
		options: func(cfg *config.Config, k *daemonEnv) (node.Options, error) {
			o, err := cfg.DirectorOptions(time.Now())
			if err == nil {
				err = k.keepTotals(cfg, &o)
			}
			if err == nil {
				err = k.usePolicyFile(cfg, func(f *accessfile.File) error { return f.ConfigureDirector(&o) })
			}
			if err != nil {
				return o, err
			}
			o.Logger, o.Registry = k.log, k.registry
			k.protectAdmin(cfg, &o.Admin, home.TokenNameAt(cfg.Admin.Listen))
			return o, k.secureRedirector(cfg, &o)
		},
		start:       func(o node.Options, _ *daemonEnv) (daemon[node.Options], error) { return node.New(o) },
		credentials: directorCredentials,
	}
}

// SharedPort returns the functions that prepare a director and an agent. If the director is prepared first, the
// agent's listeners serve its redirector too. Without an agent, the director reports to systemd.
func SharedPort(rule home.KeyRule, hasAgent bool) (prepareDirector, prepareAgent PrepareFunc) {
	var intercept func(http.Handler) http.Handler
	d, a := directorRole(), agentRole(rule)
	if !hasAgent {
		d.process = a.process
	}
	d.start = func(o node.Options, _ *daemonEnv) (daemon[node.Options], error) {
		n, err := node.New(o)
		if err == nil {
			intercept = n.Intercept
		}
		return n, err
	}
	startAgent := a.start
	a.start = func(o agent.Options, k *daemonEnv) (daemon[agent.Options], error) {
		o.Intercept = intercept
		return startAgent(o, k)
	}
	return d.prepare, a.prepare
}
