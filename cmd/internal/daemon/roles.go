package daemon

import (
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// Agent returns the function that prepares an agent. With requireKeys it refuses to serve clients without an API key.
func Agent(requireKeys bool) PrepareFunc { return agentRole(requireKeys).prepare }

// Director returns the function that prepares a director.
func Director() PrepareFunc { return directorRole().prepare }

func agentRole(requireKeys bool) role[agent.Options] {
	return role[agent.Options]{
		name: "agent",
		options: func(cfg *config.Config, k *daemonEnv) (agent.Options, error) {
			o, err := agentOptions(cfg, k)
			switch {
			case err != nil:
			case requireKeys && o.Keys == nil:
				err = errors.New("agent.auth.mode is none, but --require-keys is given; set it to keys, or pass --require-keys=false")
			case o.Standalone:
				k.gateway = describeAgent(cfg, k.file)
				err = routesfile.Apply(k.gateway.Routes, &o)
			}
			return o, err
		},
		start:       newAgentDaemon,
		credentials: agentCredentials,
		watched:     func(cfg *config.Config, file string) []string { return []string{describeAgent(cfg, file).Routes} },
		stored: func(cfg *config.Config, file string) home.Gateway {
			return home.Gateway{Routes: describeAgent(cfg, file).Routes}
		},
	}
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
			if err != nil {
				return o, err
			}
			o.Logger, o.Registry = k.log, k.registry
			return o, k.secureRedirector(cfg, &o)
		},
		start:       func(o node.Options, _ *daemonEnv) (daemon[node.Options], error) { return node.New(o) },
		credentials: directorCredentials,
	}
}

// SharedPort returns the functions that prepare a director and an agent. If the director is prepared first, the
// agent's listeners serve its redirector too.
func SharedPort(requireKeys bool) (prepareDirector, prepareAgent PrepareFunc) {
	var intercept func(http.Handler) http.Handler
	d, a := directorRole(), agentRole(requireKeys)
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
