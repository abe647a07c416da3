package main

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/net/hostnet"
)

func namesAdmin(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("admin") || cmd.Flags().Changed("target") || os.Getenv(adminVariable) != ""
}

// applyContext completes o and the operator's flags from a context. origin is set if that chose the address. Flags and
// variables take precedence. A context's credentials are used only for its own addresses.
func applyContext(cmd *cobra.Command, o *adminclient.Options) (origin string, err error) {
	all, err := home.KnownContexts()
	if namesAdmin(cmd) {
		all, err = slices.DeleteFunc(all, func(c home.KnownContext) bool { return !slices.Contains(c.Admin, o.Address) }), nil
	}
	defer useLocalToken(o)
	if err != nil || len(all) == 0 {
		return "", err
	}
	stored := all[0]
	if !namesAdmin(cmd) {
		o.Address, origin = firstListening(cmd.Context(), stored.Admin), stored.Origin
	}
	if o.Token == "" {
		o.TokenFile = cmp.Or(o.TokenFile, stored.TokenFile)
	}
	o.CAFile = cmp.Or(o.CAFile, stored.CAFile)
	if as, fleet := cmd.Flag("as"), cmd.Flag("fleet"); as != nil && fleet != nil && as.Value.String() == "" {
		_ = as.Value.Set(stored.Operator) // a string flag accepts any value
		_ = fleet.Value.Set(cmp.Or(fleet.Value.String(), stored.Fleet))
	}
	return origin, nil
}

// useLocalToken gives o the generated token of the daemon at its address, unless it has a token.
func useLocalToken(o *adminclient.Options) {
	if o.Token != "" || o.TokenFile != "" {
		return
	}
	numeric := strings.Replace(o.Address, "localhost:", "127.0.0.1:", 1)
	hostPort := strings.TrimPrefix(strings.TrimPrefix(strings.TrimSuffix(numeric, "/"), "http://"), "https://")
	if o.TokenFile = home.FindToken(hostPort); o.TokenFile != "" && !strings.HasPrefix(numeric, "https://") {
		o.Address = numeric // only an address is known to be local
	}
}

// firstListening returns the first admin address that accepts a connection, so that commands work while a director is
// down. If there is none, it returns the first address.
func firstListening(ctx context.Context, addresses []string) string {
	if len(addresses) == 1 {
		return addresses[0]
	}
	if i := slices.IndexFunc(addresses, func(address string) bool { return isListening(ctx, address) }); i >= 0 {
		return addresses[i]
	}
	return addresses[0]
}

// isListening reports whether an admin address accepts a connection.
func isListening(ctx context.Context, address string) bool {
	hostPort := strings.TrimSuffix(address, "/")
	if u, err := url.Parse(address); err == nil && u.Host != "" {
		hostPort = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme))
	}
	dial := hostnet.Dialer(&net.Dialer{Timeout: 2 * time.Second})
	conn, err := dial(ctx, "tcp", hostPort)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

const fleetDirHelp = "the fleet's `directory` (default: ./fleet, or else where rhumb init last wrote)"
