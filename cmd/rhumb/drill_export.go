package main

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/fleetdrill"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/regions/usage"
)

func newDrillExport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export", Short: "Print a drill of the running fleet's regions, pods, clients and load", Args: cobra.NoArgs,
		Long: `Print a drill in which the running fleet loses its busiest region, or a pod if it
has one region. Each model has the load of its busiest minute in the last hour.
The command only reads the admin API, and warns about what it had to assume.`,
		Example: "  rhumb drill export > fleet.yaml\n  rhumb drill run fleet.yaml",
	}
	cmd.RunE = withClient(addAdminFlags(cmd), func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		if wantsJSON(cmd) {
			return badInput{errors.New("rhumb drill export: a drill is YAML; remove --output")}
		}
		fleet, err := fetchFleetLayout(cmd.Context(), c)
		if err != nil {
			return err
		}
		unread, err := fetchFleetLoad(cmd.Context(), c, fleet)
		if err != nil {
			return err
		}
		drill, warnings, err := fleetdrill.Write(fleet)
		if err != nil {
			return err
		}
		cmd.PrintErr(terminalWarnings(append(unread, warnings...)))
		_, err = cmd.OutOrStdout().Write(drill)
		return err
	})
	return cmd
}

// fetchFleetLayout reads a fleet's regions, members and TTL.
func fetchFleetLayout(ctx context.Context, c *adminclient.Client) (*fleetdrill.Fleet, error) {
	f := &fleetdrill.Fleet{Histories: map[string][]adminapi.History{}, Requests: map[string][]usage.Request{}}
	if err := c.Get(ctx, "/api/v1/overview", &f.Overview); err != nil || f.Overview.Standalone {
		return f, err
	}
	plan, err := c.Plan(ctx)
	if err != nil {
		return nil, err
	}
	f.TTL = time.Duration(plan.TTL) * time.Millisecond
	return f, c.Get(ctx, "/api/v1/members", &f.Members)
}

// fetchFleetLoad adds each model's history and a sample of its requests to f. It returns a warning for each agent whose
// requests are missing.
func fetchFleetLoad(ctx context.Context, c *adminclient.Client, f *fleetdrill.Fleet) (warnings []string, err error) {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for _, r := range f.Overview.Regions {
		for _, m := range r.Models {
			g.Go(func() error {
				var h adminapi.History
				err := c.Get(ctx, "/api/v1/history?"+url.Values{"region": {r.ID}, "model": {m.Name}}.Encode(), &h)
				if adminclient.HasStatus(err, http.StatusBadRequest) {
					return nil // the model has been retired since the overview was made
				}
				mu.Lock()
				defer mu.Unlock()
				f.Histories[m.Name] = append(f.Histories[m.Name], h)
				return err
			})
		}
	}
	for _, m := range f.Overview.Models {
		g.Go(func() error {
			var sample usage.Requests
			if err := c.Get(ctx, "/api/v1/requests?"+url.Values{"model": {m.Model}, "limit": {"500"}}.Encode(), &sample); err != nil {
				sample.Warnings = []string{"the lengths of requests are unknown: " + describeOldDaemon(err).Error()}
			}
			mu.Lock()
			defer mu.Unlock()
			// The list also has the requests that named the model as an alias of another.
			f.Requests[m.Model] = slices.DeleteFunc(sample.Requests, func(r usage.Request) bool { return r.Model != m.Model })
			warnings = append(warnings, sample.Warnings...)
			return nil
		})
	}
	err = g.Wait()
	slices.Sort(warnings)
	return slices.Compact(warnings), err
}
