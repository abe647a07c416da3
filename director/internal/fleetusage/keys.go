package fleetusage

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/models/names"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// Keys returns the API keys, with their last use in any region.
func (c *Collector) Keys(ctx context.Context, f usage.Filter) keylist.List {
	var list keylist.List
	var reading sync.WaitGroup
	reading.Go(func() { list = c.readKeys(ctx, f) })
	_, missing := c.Refresh(ctx, c.opts.Now().UTC().Format(time.DateOnly))
	reading.Wait()
	list.SetLastUse(c.store)
	list.Warnings = append(list.Warnings, missing...)
	return list
}

// readKeys asks all agents how many keys they have, and reads the longest list. One is enough, because agents that
// differ in their keys cause a finding.
func (c *Collector) readKeys(ctx context.Context, f usage.Filter) keylist.List {
	const path, noKey = "/api/v1/keys", "-"
	list := keylist.List{Keys: []keylist.Key{}}
	counts, warnings := query[keylist.List](ctx, c, path, usage.Filter{Key: noKey, Limit: 1, Minutes: 1})
	if len(counts) == 0 {
		list.Warnings = warnings
		return list
	}
	agent := slices.MaxFunc(counts, func(a, b reply[keylist.List]) int { return cmp.Compare(a.body.Total, b.body.Total) }).from
	raw := c.getFromAll(ctx, []Agent{agent}, path+"?key="+url.QueryEscape(f.Key))[0]
	if err := cmp.Or(raw.err, json.Unmarshal(raw.body, &list)); err != nil {
		list.Warnings = []string{fmt.Sprintf("cannot read the keys of agent %s: %v; use `rhumb keys list`", agent.Name, err)}
	}
	list.RegionRules = map[core.RegionID]names.Rules{}
	for _, c := range counts {
		if rules, has := c.body.RegionRules[c.from.Region]; has { // an agent speaks only for its own region
			list.RegionRules[c.from.Region] = rules
		}
	}
	return list
}
