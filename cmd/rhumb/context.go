package main

import (
	"cmp"
	"context"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/scaffold"
	"github.com/rhumb-lb/rhumb/internal/hostnet"
)

// knownContext is a context, and where it is from.
type knownContext struct {
	home.Context
	origin string
}

// knownContexts returns the stored context, and then one for each gateway that runs here outside any fleet.
func knownContexts() (all []knownContext, err error) {
	stored, file, err := home.FindContext()
	for _, g := range home.Running() {
		if g.Admin != "" {
			all = append(all, knownContext{home.Context{Admin: []string{g.Admin}, TokenFile: g.TokenFile}, "rhumb " + g.Command})
		}
	}
	switch {
	case stored.Source == home.Serve: // a process that was killed may have left it
		all = append(all, knownContext{stored, file})
	case len(stored.Admin) > 0:
		all = slices.Insert(all, 0, knownContext{stored, file})
	}
	return all, err
}

func namesAdmin(cmd *cobra.Command) bool {
	return cmd.Flags().Changed("admin") || os.Getenv(adminVariable) != ""
}

// applyContext completes o and the operator's flags from a context. origin is set if that chose the address. Flags and
// variables take precedence. A context's credentials are used only for its own addresses.
func applyContext(cmd *cobra.Command, o *adminclient.Options) (origin string, err error) {
	all, err := knownContexts()
	if namesAdmin(cmd) {
		all, err = slices.DeleteFunc(all, func(c knownContext) bool { return !slices.Contains(c.Admin, o.Address) }), nil
	}
	if err != nil || len(all) == 0 {
		return "", err
	}
	stored := all[0]
	if !namesAdmin(cmd) {
		o.Address, origin = firstListening(cmd.Context(), stored.Admin), stored.origin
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

const (
	defaultFleetDir = "fleet"
	fleetDirHelp    = "the fleet's `directory` (default: ./fleet, or else where rhumb init last wrote)"
)

func isFleetDir(dir string) bool { return !isAbsent(filepath.Join(dir, scaffold.StateFile)) }

// fleetDir returns the directory of rhumb init, given the value of --dir.
func fleetDir(given string) string {
	if given == "" && isAbsent(defaultFleetDir) {
		stored, _, _ := home.FindContext() // without one, dir is the working directory
		if dir := filepath.Dir(filepath.Dir(stored.Fleet)); isFleetDir(dir) {
			return dir
		}
	}
	return cmp.Or(given, defaultFleetDir)
}

// certificatesDir returns the directory that holds fleet.pem: the given or working one, or else the one in initDir.
func certificatesDir(given, initDir string) string {
	keys := filepath.Join(initDir, scaffold.KeysDir)
	if isAbsent(filepath.Join(given, "fleet.pem")) && !isAbsent(keys) {
		return keys
	}
	return cmp.Or(given, ".")
}
