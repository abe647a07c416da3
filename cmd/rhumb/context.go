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

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
)

// applyContext completes o and the operator's flags from the stored context, and reports whether that chose the address.
// Flags and variables take precedence. The context's credentials are used only for its own addresses.
func applyContext(cmd *cobra.Command, o *adminclient.Options) (chosen bool, err error) {
	stored, err := home.LoadContext()
	explicit := cmd.Flags().Changed("admin") || os.Getenv(adminVariable) != ""
	switch {
	case explicit && !slices.Contains(stored.Admin, o.Address):
		return false, nil
	case err != nil || len(stored.Admin) == 0:
		return false, err
	case !explicit:
		o.Address = firstListening(cmd.Context(), stored.Admin)
	}
	if o.Token == "" {
		o.TokenFile = cmp.Or(o.TokenFile, stored.TokenFile)
	}
	o.CAFile = cmp.Or(o.CAFile, stored.CAFile)
	if as, fleet := cmd.Flag("as"), cmd.Flag("fleet"); as != nil && fleet != nil && as.Value.String() == "" {
		_ = as.Value.Set(stored.Operator) // a string flag accepts any value
		_ = fleet.Value.Set(cmp.Or(fleet.Value.String(), stored.Fleet))
	}
	return !explicit, nil
}

// firstListening returns the first admin address that accepts a connection, so that commands work while a director is
// down. If there is none, it returns the first address.
func firstListening(ctx context.Context, addresses []string) string {
	if len(addresses) == 1 {
		return addresses[0]
	}
	dialer := net.Dialer{Timeout: 2 * time.Second}
	for _, address := range addresses {
		hostPort := strings.TrimSuffix(address, "/")
		if u, err := url.Parse(address); err == nil && u.Host != "" {
			hostPort = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme))
		}
		if conn, err := dialer.DialContext(ctx, "tcp", hostPort); err == nil {
			_ = conn.Close()
			return address
		}
	}
	return addresses[0]
}
