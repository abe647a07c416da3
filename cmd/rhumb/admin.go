package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/director/adminapi"
)

const (
	adminVariable    = "RHUMB_ADMIN"
	defaultAdminAddr = "127.0.0.1:8088"
)

// addAdminFlags adds the flags for connecting to a daemon's admin API.
func addAdminFlags(cmd *cobra.Command) *adminclient.Options {
	o := &adminclient.Options{}
	stringFromEnv(cmd.PersistentFlags(), &o.Address, "admin", adminVariable, defaultAdminAddr,
		"`address` of the admin API: IP:PORT on this host, or https://HOST:PORT; rhumb serve, init and join store another default")
	addCredentialFlags(cmd.PersistentFlags(), o)
	return o
}

// addCredentialFlags adds the flags that authenticate an admin client and its daemon to each other.
func addCredentialFlags(flags *pflag.FlagSet, o *adminclient.Options) {
	o.Token = os.Getenv("RHUMB_TOKEN") // not a flag, because other users can read a process's arguments
	stringFromEnv(flags, &o.TokenFile, "token-file", "RHUMB_TOKEN_FILE", "", "`file` containing the admin token; without one, $RHUMB_TOKEN is the token")
	stringFromEnv(flags, &o.CAFile, "ca-file", "RHUMB_CA_FILE", "", "CA certificate `file` for the admin API (default: system roots)")
}

// withClient adapts a function that needs an admin client to cobra's RunE. HTTP 400 from the daemon
// becomes a usage error.
func withClient(o *adminclient.Options, do func(cmd *cobra.Command, c *adminclient.Client, args []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		origin, err := applyContext(cmd, o)
		if err != nil {
			return badInput{err}
		}
		warnOfOperatorExpiry(cmd, time.Now())
		c, err := adminclient.New(*o)
		if err != nil {
			return badInput{err}
		}
		err = do(cmd, c, args)
		if adminclient.HasStatus(err, http.StatusBadRequest) {
			return badInput{fmt.Errorf("%s: %w", cmd.CommandPath(), err)}
		}
		if origin != "" && errors.As(err, new(*url.Error)) {
			return fmt.Errorf("%w; the address is from %s, and --admin selects another", err, origin)
		}
		if !namesAdmin(cmd) && errors.As(err, new(*url.Error)) {
			return fmt.Errorf("%w; no running gateway or fleet is known to this user, so start one or its service, use sudo, or pass --admin", err)
		}
		return err
	}
}

// showFrom returns a RunE that prints the response at a path of the admin API.
func showFrom[T fmt.Stringer](o *adminclient.Options, path string) func(*cobra.Command, []string) error {
	return withClient(o, func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		var out T
		if err := c.Get(cmd.Context(), path, &out); err != nil {
			return err
		}
		return show(cmd, out)
	})
}

// maxStatusAge is the age beyond which a region's status no longer reflects its load.
const maxStatusAge = 5 * time.Second

// regionLoad returns a region's running plus queued requests, and its slots.
func regionLoad(r *adminapi.Region) (requests int, slots float64) {
	for _, m := range r.Models {
		requests, slots = requests+int(m.InFlight)+int(m.Queued), slots+m.Slots
	}
	return requests, slots
}

// fetchRegion returns the latest status of a region, and of all. It fails if the status is stale.
func fetchRegion(ctx context.Context, c *adminclient.Client, region string) (*adminapi.Region, []adminapi.Region, error) {
	all, err := c.Regions(ctx)
	if err != nil {
		return nil, nil, err
	}
	for i := range all {
		r := &all[i]
		if r.ID != region {
			continue
		}
		if age := time.Duration(r.StatusAge * float64(time.Millisecond)); age > maxStatusAge {
			return r, all, fmt.Errorf("%s has sent no status for %s", region, age.Round(time.Second))
		}
		return r, all, nil
	}
	return nil, nil, fmt.Errorf("unknown region %s", region)
}

// drainEstimate formats when the region's last request should finish, or returns "" if unknown.
func drainEstimate(r *adminapi.Region, now time.Time) string {
	if r.Empty == nil || *r.Empty == 0 {
		return ""
	}
	return "; expected to finish at about " + now.Add(time.Duration(*r.Empty*float64(time.Millisecond))).Format(time.TimeOnly)
}
