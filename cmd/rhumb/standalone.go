package main

import (
	"context"
	"sync"

	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// standalone is an agent outside any fleet. Its admin API also serves the dashboard and rhumb status.
type standalone struct {
	*agent.Agent
	dashboard *node.Standalone
}

// newAgentDaemon creates an agent, with a dashboard if there is no director to serve one.
func newAgentDaemon(o agent.Options) (daemon[agent.Options], error) {
	a, err := agent.New(o)
	if err != nil || !o.Standalone {
		return a, err
	}
	return withDashboard(a), nil
}

func withDashboard(a *agent.Agent) standalone {
	return standalone{a, node.NewStandalone(a.Admin(), a.Status)}
}

// Run runs the agent, and keeps the dashboard current until the agent has stopped.
func (s standalone) Run(ctx context.Context) error {
	sampling, stop := context.WithCancel(context.WithoutCancel(ctx))
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer stop()
	sampler.Go(func() { _ = s.dashboard.Run(sampling) }) // it never fails
	return s.Agent.Run(ctx)
}

// Reload applies o. The caller passes an error on to ReloadFailed.
func (s standalone) Reload(o agent.Options) error {
	err := s.Agent.Reload(o)
	if err == nil {
		s.dashboard.Reloaded(nil)
	}
	return err
}

// ReloadFailed shows a rejected reload on the dashboard.
func (s standalone) ReloadFailed(err error) { s.dashboard.Reloaded(err) }
