package connect

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// maxRouteSize bounds a director's response. A region takes about 250 bytes.
	maxRouteSize = 1 << 20
	// maxRouteLifetime bounds the time for which a route is used without asking again.
	maxRouteLifetime = time.Minute
	// maxModelName is the length of the longest name that is looked up.
	maxModelName = 255
)

// route lists the regions that serve a model, best first and drained ones last. It is immutable.
type route struct {
	ranked []core.RegionID
	// residency is the restriction of the route's name. The default route also has those of single models.
	residency   core.Residency
	boundModels map[core.ModelName]core.Residency
}

// routeResponse is the part of a director's response at /v1/route that is used.
type routeResponse struct {
	TTL         int64                             `json:"ttl"`
	Geography   core.Residency                    `json:"geography"`
	BoundModels map[core.ModelName]core.Residency `json:"bound_models"`
	Only        string                            `json:"only"`
	ModelsOnly  map[core.ModelName]string         `json:"models_only"`
	Endpoints   []struct {
		Region      core.RegionID `json:"region"`
		URL         string        `json:"url"`
		Addresses   []netip.Addr  `json:"addresses"`
		Geographies []string      `json:"geographies"`
	} `json:"endpoints"`
}

// Start fetches the fleet's default route, and returns its regions.
func (p *Proxy) Start(ctx context.Context) ([]core.RegionID, error) {
	r, err := p.cachedRoute(ctx, "")
	if err != nil {
		return nil, err
	}
	return r.ranked, nil
}

// routeFor returns a model's route, in which case listed is true. If the directors have given none, it returns the
// fleet's default route, whose regions spill the request over or refuse it. It gives the directors only the time wait,
// unless the fleet has geographies: the model may have been bound to one since the default route was fetched.
func (p *Proxy) routeFor(ctx context.Context, model core.ModelName, wait time.Duration) (r *route, listed bool, err error) {
	if model != "" && len(model) <= maxModelName {
		limited, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if slices.ContainsFunc(p.known.all(), (*region).hasGeographies) {
			limited = ctx
		}
		if r, err = p.cachedRoute(limited, model); err == nil {
			return r, true, nil
		}
	}
	r, err = p.cachedRoute(ctx, "")
	return r, false, err
}

func (p *Proxy) cachedRoute(ctx context.Context, model core.ModelName) (*route, error) {
	return p.routes.get(ctx, model, anyAge, func(ctx context.Context) (*route, time.Duration, error) {
		r, lifetime, err := p.fetchRoute(ctx, model)
		if err != nil {
			err = fmt.Errorf("no route from %s: %w", p.opts.URL, err)
		}
		return r, lifetime, err
	})
}

func (p *Proxy) fetchRoute(ctx context.Context, model core.ModelName) (*route, time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, p.opts.RegionTimeout)
	defer cancel()
	u := p.opts.URL.JoinPath("v1", "route")
	query := url.Values{"drained": {"true"}}
	if model != "" {
		query.Set("model", string(model))
	}
	u.RawQuery = query.Encode()
	status, body, err := get(ctx, p.directors, u.String(), maxRouteSize)
	if p.noteDirectors(err); err != nil {
		return nil, 0, err
	}
	var ranking routeResponse
	var refusal struct{ Error string }
	switch {
	case status == http.StatusOK && json.Unmarshal(body, &ranking) == nil && len(ranking.Endpoints) > 0:
		r, err := p.adopt(&ranking)
		return r, time.Duration(min(ranking.TTL, int64(maxRouteLifetime.Seconds()))) * time.Second, err
	case json.Unmarshal(body, &refusal) != nil, refusal.Error == "", strings.HasPrefix(refusal.Error, "Not Found"):
		return nil, 0, fmt.Errorf("status %d without a route; use the URL of a director's redirector, not of a region (port 8443 if a machine runs both without rhumb run)", status)
	default:
		return nil, 0, fmt.Errorf("status %d: %.200q", status, refusal.Error)
	}
}

// adopt records the endpoints of a ranking and returns its route. It skips regions that cannot be used, because the
// others still serve.
func (p *Proxy) adopt(ranking *routeResponse) (*route, error) {
	r := &route{residency: ranking.Geography.And(core.FromOnly(ranking.Only)), boundModels: map[core.ModelName]core.Residency{}}
	maps.Copy(r.boundModels, ranking.BoundModels)
	for model, only := range ranking.ModelsOnly {
		r.boundModels[model] = r.boundModels[model].And(core.FromOnly(only))
	}
	var skipped error
	for _, e := range ranking.Endpoints {
		endpoint, err := core.ParseEndpoint(e.URL, e.Addresses...)
		if err == nil && p.opts.URL.Scheme == "https" && endpoint.Scheme != "https" {
			err = fmt.Errorf("%s would get API keys without TLS", e.URL)
		}
		if err = errors.Join(err, e.Region.Validate()); err == nil {
			err = p.known.set(e.Region, endpoint, p.newRegion)
		}
		if err != nil {
			skipped = fmt.Errorf("region %.64q: %w", e.Region, err)
			continue
		}
		p.known.get(e.Region).geographies.Store(&e.Geographies)
		r.ranked = append(r.ranked, e.Region)
	}
	if len(r.ranked) == 0 {
		return nil, skipped
	}
	return r, nil
}

// noteDirectors logs when the directors stop and start responding.
func (p *Proxy) noteDirectors(err error) {
	switch gone := err != nil; {
	case p.ctx.Err() != nil, p.directorsGone.Swap(gone) == gone:
	case gone:
		p.opts.Logger.Warn("no director responds; the last routes stay in use", "error", err)
	default:
		p.opts.Logger.Info("a director responds again")
	}
}

// get returns the status of a GET request and at most limit bytes of its body.
func get(ctx context.Context, c *http.Client, target string, limit int64) (status int, body []byte, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return 0, nil, err
	}
	res, err := c.Do(req)
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return 0, nil, failed.Err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(io.LimitReader(res.Body, limit))
	return res.StatusCode, body, err
}
