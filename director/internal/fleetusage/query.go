package fleetusage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// maxReply bounds the bytes of an agent's response to a query. A list of 10,000 pods has about 2 MB.
const maxReply = 8 << 20

var errInvalidReply = errors.New("its response is invalid or too large")

// reply is one agent's response to a query.
type reply[T any] struct {
	from Agent
	body T
}

// rawReply is a reply before it is decoded.
type rawReply struct {
	from Agent
	body []byte
	err  error
}

// query sends a request to every agent, or to those of f.Region, and returns their responses in the order of
// [Options.Agents]. It returns a warning for each agent or region that is missing. Concurrent queries that are equal
// share their requests, so that open dashboards do not multiply the agents' load.
func query[T any](ctx context.Context, c *Collector, path string, f usage.Filter) (replies []reply[T], warnings []string) {
	target := path + "?" + url.Values{
		"id": {f.ID}, "region": {f.Region}, "model": {f.Model}, "key": {f.Key}, "user": {f.User}, "show": {f.Show},
		"limit": {strconv.Itoa(f.Limit)}, "minutes": {strconv.Itoa(f.Minutes)}, "adapters": {strconv.FormatBool(f.Adapters)},
		"since": {f.Since.Format(time.RFC3339)}, "files": {strconv.FormatBool(f.Files)},
	}.Encode()
	isAsked := func(id core.RegionID) bool { return f.Region == "" || f.Region == string(id) }
	shared, _, _ := c.queries.Do(target, func() (any, error) {
		agents := slices.DeleteFunc(c.opts.Agents(), func(a Agent) bool { return !isAsked(a.Region) })
		return c.getFromAll(context.WithoutCancel(ctx), agents, target), nil
	})
	all, _ := shared.([]rawReply)
	for _, raw := range all {
		r := reply[T]{from: raw.from}
		if raw.err == nil && json.Unmarshal(raw.body, &r.body) != nil {
			raw.err = errInvalidReply
		}
		if raw.err != nil {
			warnings = append(warnings, fmt.Sprintf("agent %s is not included: %s", raw.from.Name, raw.err))
			continue
		}
		replies = append(replies, r)
	}
	known, synced := c.opts.Regions()
	for _, id := range known {
		if isAsked(id) && !slices.ContainsFunc(all, func(r rawReply) bool { return r.from.Region == id }) {
			warnings = append(warnings, fmt.Sprintf("region %s is not included: this director is not in contact with any of its agents", id))
		}
	}
	if len(warnings) == 0 && !synced {
		warnings = append(warnings, "regions may be missing: this director has not heard from all agents since it started")
	}
	return replies, warnings
}

// getFromAll asks all agents at once, so that those that hang do not use up the time of the others.
func (c *Collector) getFromAll(ctx context.Context, agents []Agent, target string) []rawReply {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	all := make([]rawReply, len(agents))
	var requests sync.WaitGroup
	for i, a := range agents {
		requests.Go(func() {
			body, err := c.send(ctx, a, http.MethodGet, target, nil)
			if err != nil && ctx.Err() != nil {
				err = errSilent
			}
			all[i] = rawReply{a, body, err}
		})
	}
	requests.Wait()
	return all
}

func (c *Collector) send(ctx context.Context, a Agent, method, target string, body io.Reader) ([]byte, error) {
	if a.Lost {
		return nil, errLost
	}
	response, err := exchange(ctx, c.conns.To(a.Name), method, target, body, maxReply)
	if err != nil {
		c.conns.Close(a.Name)
	}
	return response, err
}

// exchange returns up to limit bytes of an agent's successful response.
func exchange(ctx context.Context, via http.RoundTripper, method, target string, body io.Reader, limit int64) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://agent"+target, body)
	if err != nil {
		return nil, err
	}
	res, err := via.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode == http.StatusOK {
		return io.ReadAll(io.LimitReader(res.Body, limit))
	}
	return nil, fmt.Errorf("it responded with status %d", res.StatusCode)
}
