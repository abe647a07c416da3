package loadgen

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/simulations"
)

// dialError marks a failure to connect.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// transport returns the client's keep-alive HTTP transport.
func (p *clientNet) transport() *http.Transport {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.http == nil {
		sdk := &p.crowd.opts.Drill.Clients.SDK
		p.http = &http.Transport{
			DisableKeepAlives: sdk.Reuse == 0, IdleConnTimeout: sdk.Reuse, DisableCompression: true,
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := context.WithTimeout(ctx, sdk.Connect)
				defer cancel()
				conn, err := p.place.dial(ctx, network, address)
				if err != nil {
					return nil, dialError{err}
				}
				return conn, nil
			},
		}
	}
	return p.http
}

// send sends the request to a region and reads the whole response.
func (q *request) send(ctx context.Context, region int) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	late := time.AfterFunc(q.crowd.opts.Drill.Clients.SDK.First, func() { cancel(errTimeout) })
	defer late.Stop()
	counted := region // region that the request is counted against
	q.crowd.inFlight[counted].Add(1)
	defer func() { q.crowd.inFlight[counted].Add(-1) }()
	req, err := q.newCompletion(ctx, "http://"+q.crowd.opts.Regions[region].Gateway.String())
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
	q.server = q.crowd.regionIndex(core.RegionID(res.Header.Get(proxy.RegionHeader)), region)
	q.forwarded = q.server != region
	q.crowd.inFlight[counted].Add(-1)
	counted = q.server
	q.crowd.inFlight[counted].Add(1)
	if err := q.read(res.Body, late); err != nil {
		return err
	}
	if n, _ := strconv.Atoi(res.Trailer.Get(proxy.ResumedHeader) + res.Header.Get(proxy.ResumedHeader)); n > 0 {
		q.resumed, q.sent = true, q.sent+n
	}
	if res.Close {
		q.disconnect() // the gateway sent Connection: close
	} else {
		q.markUsed(region)
	}
	return nil
}

// regionIndex returns the index of the named region, or other if it is unknown.
func (c *Generator) regionIndex(id core.RegionID, other int) int {
	for i := range c.opts.Drill.World.Regions {
		if c.opts.Drill.World.Regions[i].Name == id {
			return i
		}
	}
	return other
}

// promptToken is filler text for one prompt token. An English token averages four characters.
const promptToken = "abc "

// newCompletion builds the completion request for a base URL.
func (q *request) newCompletion(ctx context.Context, base string) (*http.Request, error) {
	verb := "generate"
	if q.streams {
		verb = "generate_stream"
	}
	body := fmt.Sprintf(`{"text_input":"%s","stream":%v,"exclude_input_in_output":true,"parameters":{"max_tokens":%d}}`,
		strings.Repeat(promptToken, q.prompt), q.streams, q.answer)
	return q.newHTTPRequest(ctx, http.MethodPost, fmt.Sprintf("%s/v2/models/%s/%s", base, q.load.spec.Model, verb), strings.NewReader(body))
}

// newHTTPRequest builds a request that carries the client's address in X-Forwarded-For.
func (q *request) newHTTPRequest(ctx context.Context, method, to string, body io.Reader) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, method, to, body)
	if err == nil {
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("X-Forwarded-For", q.prefix.Addr().Next().String())
	}
	return req, err
}

// stallTimeout is how long a client waits for the next token. The virtual-time simulator uses the
// same timeout.
const stallTimeout = 30 * time.Second

// errorMarker appears in the error event that ends a truncated stream.
var errorMarker = []byte(`"error"`)

// read consumes a response, recording the first byte and detecting truncation.
func (q *request) read(body io.Reader, late *time.Timer) error {
	buf, kept := make([]byte, 16<<10), 0
	for {
		n, err := body.Read(buf[kept:])
		if n > 0 {
			if !q.begun {
				q.begun, q.first = true, q.crowd.since()-q.arrived
			}
			late.Reset(stallTimeout)
			if bytes.Contains(buf[:kept+n], errorMarker) {
				return errTruncated
			}
			// Keep the end of this read in the buffer, because errorMarker may span two reads.
			kept = copy(buf, buf[max(0, kept+n-len(errorMarker)+1):kept+n])
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errTruncated, err)
		}
	}
}

// queryRedirector returns the region that the nearest available redirector points to.
func (q *request) queryRedirector(ctx context.Context) (to []int, err error) {
	err = q.tryDirectors(ctx, q.newCompletion, func(res *http.Response) error {
		if res.StatusCode != http.StatusTemporaryRedirect {
			return fmt.Errorf("redirector returned %s, want 307 Temporary Redirect", res.Status)
		}
		u, err := res.Location()
		if err != nil {
			return err
		}
		i := slices.IndexFunc(q.crowd.opts.Regions, func(r Region) bool { return r.Gateway.String() == u.Host })
		if i < 0 {
			return fmt.Errorf("redirect target %s is not a region's endpoint", u)
		}
		to = []int{i}
		return nil
	})
	return to, err
}

// route calls GET /v1/route on the nearest available director and caches the result.
func (q *request) route(ctx context.Context) ([]int, error) {
	var got struct {
		TTL       int64 `json:"ttl"`
		Endpoints []struct {
			Region core.RegionID `json:"region"`
		} `json:"endpoints"`
	}
	newRequest := func(ctx context.Context, base string) (*http.Request, error) {
		return q.newHTTPRequest(ctx, http.MethodGet, base+"/v1/route?model="+url.QueryEscape(string(q.load.spec.Model)), http.NoBody)
	}
	err := q.tryDirectors(ctx, newRequest, func(res *http.Response) error {
		return json.NewDecoder(io.LimitReader(res.Body, 1<<20)).Decode(&got)
	})
	if err != nil || len(got.Endpoints) == 0 {
		return nil, errors.Join(errors.New("GET /v1/route returned no endpoints"), err)
	}
	r := route{ends: time.Now().Add(time.Duration(got.TTL) * time.Second)}
	for _, e := range got.Endpoints {
		r.to = append(r.to, q.crowd.regionIndex(e.Region, 0))
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.routes[q.load.spec.Model] = r
	return r.to, nil
}

// tryDirectors sends a request to each director's base URL, nearest first, until read accepts the response. It uses no
// keep-alive. The extra handshakes do not matter, because drills test the directors' availability, not their latency.
func (q *request) tryDirectors(ctx context.Context, newRequest func(context.Context, string) (*http.Request, error), read func(*http.Response) error) (last error) {
	sender := http.Client{
		Timeout:       q.crowd.opts.Drill.Clients.SDK.Connect,
		Transport:     &http.Transport{DisableKeepAlives: true, DialContext: q.place.dial},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	for _, d := range q.place.servers[:min(simulations.LastServer, len(q.place.servers))] {
		req, err := newRequest(ctx, "http://"+q.crowd.opts.Directors[d].Redirect.String())
		if err != nil {
			return err
		}
		res, err := sender.Do(req)
		if err == nil {
			err = errors.Join(read(res), res.Body.Close())
		}
		if err == nil {
			return nil
		}
		last = err
	}
	return last
}
