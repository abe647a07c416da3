package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/localonly"
	"github.com/rhumb-lb/rhumb/internal/access/cors"
	"github.com/rhumb-lb/rhumb/internal/net/localname"
)

// pageFlags say which web pages may use a local gateway.
type pageFlags struct{ hosts, origins []string }

func (f *pageFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.hosts, "allow-host", nil, "public host `name` by which clients may reach a loopback address, or *; can be repeated")
	cmd.Flags().StringArrayVar(&f.origins, "allow-origin", nil, "web `origin` whose pages may send requests, or *; can be repeated")
}

func (f *pageFlags) check() error {
	for _, origin := range f.origins {
		if err := cors.Check(origin); err != nil {
			return fmt.Errorf("--allow-origin: %w", err)
		}
	}
	for _, host := range f.hosts {
		if host != localonly.AnyHost && strings.ContainsAny(host, "/* ") {
			return fmt.Errorf("--allow-host %q: want one name, such as llm.example.com, or * for all", host)
		}
	}
	return nil
}

// rule returns the rule for a gateway with the given addresses. One that other machines reach may have any name.
func (f *pageFlags) rule(listen, origins []string) *localonly.Rule {
	rule := &localonly.Rule{Hosts: f.hosts, Origins: origins, HostRemedy: "start Rhumb with --allow-host NAME"}
	if slices.ContainsFunc(listen, func(address string) bool { return !localname.IsLoopback(address) }) {
		rule.Hosts = []string{localonly.AnyHost}
	}
	return rule
}
