package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/drill/drillexport"
	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/sizing/requestrecords"
)

func newDrillExport() *cobra.Command {
	cmd := &cobra.Command{
		Use: "export", Short: "Print a drill of the running fleet's regions, pods, clients and load", Args: cobra.NoArgs,
		Long: `Print a drill in which the running fleet loses its largest region, or a pod of
each model if it has one region. Each model has the load of its busiest minute,
the speed and size that its pods have proven, and a bound on its latency.
The command only reads the admin API. It lists the busiest days with their main
keys, and warns about what it had to assume.`,
		Example: "  rhumb drill export --since 7d > fleet.yaml\n  rhumb drill run fleet.yaml --size --html plan.html",
	}
	cmd.Flags().String("since", "7d", "use the peaks from the day (UTC) of this `time` on: "+pastSyntax)
	var without exportExclusion
	without.flags(cmd)
	cmd.RunE = withClient(addAdminFlags(cmd), func(cmd *cobra.Command, c *adminclient.Client, _ []string) error {
		if wantsJSON(cmd) {
			return badInput{errors.New("rhumb drill export: a drill is YAML; remove --output")}
		}
		since, err := pastTime(cmd.Flag("since"), time.Now())
		if err != nil {
			return err
		}
		if since.After(time.Now()) {
			return badInput{fmt.Errorf("--since %s is in the future; write %s", cmd.Flag("since").Value, pastSyntax)}
		}
		fleet, err := fetchFleetWithout(cmd.Context(), c, since, without)
		if err != nil {
			return err
		}
		if err := fetchLastHour(cmd.Context(), c, fleet); err != nil {
			return err
		}
		drill, warnings, err := drillexport.Write(fleet)
		if err != nil {
			return err
		}
		if err := printBusiestDays(cmd, fleet.BusiestDays()); err != nil {
			return err
		}
		cmd.PrintErr(terminalWarnings(warnings))
		_, err = cmd.OutOrStdout().Write(drill)
		return err
	})
	return cmd
}

// fetchFleetWithout is like fetchFleetLayout, and fails unless the daemon has applied the exclusion.
func fetchFleetWithout(ctx context.Context, c *adminclient.Client, since time.Time, without exportExclusion) (*drillexport.Fleet, error) {
	query, err := without.query(time.Now())
	if err != nil {
		return nil, err
	}
	f, err := fetchFleetLayout(ctx, c, since, query)
	if err == nil && without.isSet() && !f.Peaks.RecordsUses {
		return nil, errors.New("--without-key and --without-time need a director that has recorded what clients use; try again later, or choose another with --admin")
	}
	return f, err
}

// fetchFleetLayout reads a fleet's regions, members, TTL and peaks.
func fetchFleetLayout(ctx context.Context, c *adminclient.Client, since time.Time, peakQuery url.Values) (*drillexport.Fleet, error) {
	f := &drillexport.Fleet{Since: since, Histories: map[string]adminapi.History{}, Requests: map[string][]usage.Request{}}
	if err := c.Get(ctx, "/api/v1/overview", &f.Overview); err != nil || f.Overview.Standalone {
		return f, err
	}
	plan, err := c.Plan(ctx)
	if err != nil {
		return nil, err
	}
	f.TTL = time.Duration(plan.TTL) * time.Millisecond
	err = c.Get(ctx, "/api/v1/peaks?since="+since.Format(time.RFC3339)+"&"+peakQuery.Encode(), &f.Peaks)
	if err != nil {
		return nil, err
	}
	return f, c.Get(ctx, "/api/v1/members", &f.Members)
}

// fetchLastHour adds the history and the latest requests of each model that has no recorded peak.
func fetchLastHour(ctx context.Context, c *adminclient.Client, f *drillexport.Fleet) error {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for _, m := range f.Overview.Models {
		if _, ok := f.Recorded(m.Model); ok {
			continue
		}
		g.Go(func() error {
			var h adminapi.History
			err := c.Get(ctx, "/api/v1/history?"+url.Values{"region": {"*"}, "model": {m.Model}}.Encode(), &h)
			mu.Lock()
			defer mu.Unlock()
			f.Histories[m.Model] = h
			return err
		})
		for _, r := range f.Overview.Regions {
			g.Go(func() error {
				var sample usage.Requests
				query := url.Values{"region": {r.ID}, "model": {m.Model}, "adapters": {"true"}, "limit": {strconv.Itoa(requestrecords.MaxListed)}}
				if err := c.Get(ctx, "/api/v1/requests?"+query.Encode(), &sample); err != nil {
					sample.Warnings = []string{"the lengths of requests are unknown: " + err.Error()}
				}
				mu.Lock()
				defer mu.Unlock()
				f.Requests[m.Model] = append(f.Requests[m.Model], sample.Requests...)
				f.Unread = append(f.Unread, sample.Warnings...)
				return nil
			})
		}
	}
	return g.Wait()
}
