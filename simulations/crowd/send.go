package crowd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/simulations"
)

// dialError is a connection that could not be made.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// transport is the client's, which keeps its connections.
func (p *person) transport() *http.Transport {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.http == nil {
		sdk := &p.crowd.opts.Drill.Clients.SDK
		p.http = &http.Transport{
			DisableKeepAlives: sdk.Reuse == 0, IdleConnTimeout: sdk.Reuse, DisableCompression: true,
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, sdk.Connect)
				defer cancel()
				conn, err := p.crowd.opts.Dial(ctx, p.place.name, network, address)
				if err != nil {
					return nil, dialError{err}
				}
				return conn, nil
			},
		}
	}
	return p.http
}

// send asks a region and reads its answer to the end.
func (q *request) send(ctx context.Context, region int) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(q.crowd.opts.Drill.Clients.SDK.First, func() { cancel(errLate) })
	defer late.Stop()
	q.region = region
	has := region // the request, as far as the client knows
	q.crowd.under[has].Add(1)
	defer func() { q.crowd.under[has].Add(-1) }()
	req, err := q.ask(ctx, "http://"+q.crowd.opts.Regions[region].Gateway.String())
	if err != nil {
		return err
	}
	res, err := q.transport().RoundTrip(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	q.sent++
	q.server = region
	if res.StatusCode != http.StatusOK {
		_, _ = io.Copy(io.Discard, io.LimitReader(res.Body, 1<<10))
		return fmt.Errorf("%s (%s)", res.Status, res.Header.Get(proxy.ReasonHeader))
	}
	q.server = q.crowd.named(regions.ID(res.Header.Get(proxy.RegionHeader)), region)
	q.forwarded = q.server != region
	q.crowd.under[has].Add(-1)
	has = q.server
	q.crowd.under[has].Add(1)
	if err := q.read(res.Body, late); err != nil {
		return err
	}
	if n, _ := strconv.Atoi(res.Trailer.Get(proxy.ResumedHeader) + res.Header.Get(proxy.ResumedHeader)); n > 0 {
		q.resumed, q.sent = true, q.sent+n
	}
	if res.Close {
		q.leave() // the gateway asks to go
	} else {
		q.keep(region)
	}
	return nil
}

// named is the index of a region by its name, or else another.
func (c *Crowd) named(id regions.ID, other int) int {
	for i := range c.opts.Drill.World.Regions {
		if c.opts.Drill.World.Regions[i].Name == id {
			return i
		}
	}
	return other
}

// word is a token of a prompt: as many bytes as a token of English has.
const word = "abc "

// ask is the request for a completion at a base.
func (q *request) ask(ctx context.Context, base string) (*http.Request, error) {
	verb := "generate"
	if q.streams {
		verb = "generate_stream"
	}
	body := fmt.Sprintf(`{"text_input":"%s","stream":%v,"exclude_input_in_output":true,"parameters":{"max_tokens":%d}}`,
		strings.Repeat(word, q.prompt), q.streams, q.answer)
	return q.with(ctx, http.MethodPost, fmt.Sprintf("%s/v2/models/%s/%s", base, q.load.spec.Model, verb), strings.NewReader(body))
}

// with is a request of this client.
func (q *request) with(ctx context.Context, method, to string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, to, body)
	if err == nil {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("X-Forwarded-For", q.unit.Addr().Next().String())
	}
	return req, err
}

// stall is how long a client waits for the next token, as in virtual time.
const stall = 30 * time.Second

// said is how a stream says that it was cut.
var said = []byte(`"error"`)

// read reads an answer to its end.
func (q *request) read(body io.Reader, late *time.Timer) error {
	buf, kept := make([]byte, 16<<10), 0
	for {
		n, err := body.Read(buf[kept:])
		if n > 0 {
			if !q.begun {
				q.begun, q.first = true, q.crowd.since()-q.arrived
			}
			late.Reset(stall)
			if bytes.Contains(buf[:kept+n], said) {
				return errBroken
			}
			// A word may come in two reads.
			kept = copy(buf, buf[max(0, kept+n-len(said)+1):kept+n])
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errBroken, err)
		}
	}
}

// refer asks the nearest redirector that is there.
func (q *request) refer(ctx context.Context) (to []int, err error) {
	err = q.direct(ctx, func(ctx context.Context, base string) error {
		req, err := q.ask(ctx, base)
		if err != nil {
			return err
		}
		res, err := q.director().RoundTrip(req)
		if err != nil {
			return err
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusTemporaryRedirect {
			return fmt.Errorf("redirector: %s", res.Status)
		}
		u, err := url.Parse(res.Header.Get("Location"))
		if err != nil {
			return err
		}
		to, err = q.hosts(u)
		return err
	})
	return to, err
}

// route asks GET /v1/route of the nearest director that is there.
func (q *request) route(ctx context.Context) ([]int, error) {
	var got struct {
		TTL       int64 `json:"ttl"`
		Endpoints []struct {
			Region regions.ID `json:"region"`
		} `json:"endpoints"`
	}
	err := q.direct(ctx, func(ctx context.Context, base string) error {
		req, err := q.with(ctx, http.MethodGet, base+"/v1/route?model="+url.QueryEscape(string(q.load.spec.Model)), http.NoBody)
		if err != nil {
			return err
		}
		res, err := q.director().RoundTrip(req)
		if err != nil {
			return err
		}
		defer func() { _ = res.Body.Close() }()
		return json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&got)
	})
	if err != nil || len(got.Endpoints) == 0 {
		return nil, errors.Join(errors.New("GET /v1/route returned no endpoints"), err)
	}
	r := route{ends: time.Now().Add(time.Duration(got.TTL) * time.Second)}
	for _, e := range got.Endpoints {
		r.to = append(r.to, q.crowd.named(e.Region, 0))
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.routes == nil {
		q.routes = map[regions.ModelName]route{}
	}
	q.routes[q.load.spec.Model] = r
	return r.to, nil
}

// direct does something at one director after another until one answers.
func (q *request) direct(ctx context.Context, do func(ctx context.Context, base string) error) error {
	var last error
	for _, d := range q.place.servers[:min(simulations.LastServer, len(q.place.servers))] {
		ctx, cancel := context.WithTimeout(ctx, q.crowd.opts.Drill.Clients.SDK.Connect)
		last = do(ctx, "http://"+q.crowd.opts.Directors[d].Redirect.String())
		cancel()
		if last == nil {
			return nil
		}
	}
	return last
}

// director is a way to directors, whose connections are not kept: what is asked of it is
// that it answers, not how fast.
func (q *request) director() *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		return q.crowd.opts.Dial(ctx, q.place.name, network, address)
	}}
}

// hosts is the region whose gateway a URL names.
func (q *request) hosts(u *url.URL) ([]int, error) {
	at, err := netip.ParseAddrPort(u.Host)
	i := slices.IndexFunc(q.crowd.opts.Regions, func(r Region) bool { return r.Gateway == at })
	if err != nil || i < 0 {
		return nil, fmt.Errorf("redirect target %s is not a region's endpoint: %w", u, err)
	}
	return []int{i}, nil
}
