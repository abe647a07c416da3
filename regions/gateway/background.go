package gateway

import (
	"context"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// A request to the Responses API with "background" returns before the model has run. The gateway polls the pod
// for the result, so that its tokens are counted once, whether the client fetches it never or often. Until then
// the request counts as in progress.

const (
	// The time between polls is a tenth of the response's age, within these bounds.
	minPollGap, maxPollGap = 200 * time.Millisecond, 5 * time.Second
	// maxPollFailure is how long polls may fail before the response is taken to be lost.
	maxPollFailure = time.Minute
	// maxBackgroundAge is how long a response may stay unfinished.
	maxBackgroundAge = 6 * time.Hour
	// maxBackground bounds the unfinished background responses of one key at one gateway.
	maxBackground = 4096
)

// backgroundSet counts the background responses that a gateway follows.
type backgroundSet struct {
	mu      sync.Mutex
	byKey   map[string]int
	ctx     context.Context //nolint:containedctx // ends at Close
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func newBackgroundSet() *backgroundSet {
	ctx, cancel := context.WithCancel(context.Background())
	return &backgroundSet{byKey: map[string]int{}, ctx: ctx, cancel: cancel}
}

// add changes the count of a key by n, and reports false instead if that would exceed maxBackground.
func (b *backgroundSet) add(key string, n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byKey[key]+n > maxBackground {
		return false
	}
	b.byKey[key] += n
	if b.byKey[key] == 0 {
		delete(b.byKey, key)
	}
	return true
}

// start calls follow in a new goroutine or, after Close, in this one.
func (b *backgroundSet) start(follow func()) {
	b.mu.Lock()
	open := b.ctx.Err() == nil
	if open {
		b.running.Go(follow)
	}
	b.mu.Unlock()
	if !open {
		follow()
	}
}

// Close stops following the responses that still run in the background, and records estimates for them. It also writes
// the records that wait for an acknowledgment. Call it when the server has stopped.
func (g *Gateway) Close() {
	g.background.mu.Lock()
	g.background.cancel()
	g.background.mu.Unlock()
	g.background.running.Wait()
}

// backgroundWriter keeps the start of the response to a background request, which has the response's ID.
type backgroundWriter struct {
	http.ResponseWriter
	head []byte
}

func (w *backgroundWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *backgroundWriter) Write(p []byte) (int, error) {
	const maxHead = 4 << 10
	w.head = append(w.head, p[:min(len(p), maxHead-len(w.head))]...)
	return w.ResponseWriter.Write(p)
}

var firstID = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`"id"\s*:\s*"([\w.:=-]{1,255})"`) })

// expectBackground prepares to follow a request's response if that will run in the background.
func (g *Gateway) expectBackground(inbound *requestState) error {
	if !inbound.fields.Background || inbound.route.name != routeResponses {
		return nil
	}
	if !g.background.add(keyLabel(inbound.key), 1) {
		return &refusal{status: http.StatusTooManyRequests, retry: 1, text: "this API key has too many unfinished background responses"}
	}
	inbound.background = &backgroundWriter{ResponseWriter: inbound.ResponseWriter}
	inbound.ResponseWriter = inbound.background
	return nil
}

// detach prepares to count the tokens of a background request later, unless the engine has reported them already.
// It returns the function that does so, or nil.
func (g *Gateway) detach(inbound *requestState) func() {
	id := firstID().FindSubmatch(inbound.background.head)
	if id == nil || inbound.status != http.StatusOK || inbound.rec.Total() > 0 && !inbound.rec.Estimated {
		g.background.add(keyLabel(inbound.key), -1)
		return nil
	}
	policy := g.policy.Load()
	engineID := string(id[1])
	estimate := inbound.rec.Tokens
	if opened, _, ok := policy.responses.Open(policy.owner(inbound), engineID); ok {
		engineID = opened
	}
	inbound.rec.Tokens = usage.Tokens{}
	return func() {
		tokens, ok := g.follow(inbound, engineID)
		tokens = inbound.rec.WithOwnHits(tokens)
		if !ok {
			tokens = estimate
			g.metrics.unsettled.Inc()
			g.log.Warn("the token counts of a background response are unknown, so it is billed by an estimate that may lack its output", "request_id", inbound.id)
		}
		g.recordProgress(inbound, meter.Progress{Tokens: meter.WithInput(tokens, inbound.promptBytes)})
		g.endGrant(inbound)
		g.background.add(keyLabel(inbound.key), -1)
	}
}

// follow polls a background response until it has finished, and returns its tokens. ok is false if they are unknown.
func (g *Gateway) follow(inbound *requestState, id string) (_ usage.Tokens, ok bool) {
	began := time.Now()
	for seen := began; time.Since(seen) < maxPollFailure && time.Since(began) < maxBackgroundAge; {
		if !wakeup.Sleep(g.background.ctx, min(max(time.Since(began)/10, minPollGap), maxPollGap)) {
			return usage.Tokens{}, false
		}
		switch p := g.poll(inbound, id); {
		case p.status == http.StatusNotFound:
			return usage.Tokens{}, false
		case p.status != http.StatusOK || !p.object.Enough():
		case p.state == "queued" || p.state == "in_progress":
			seen = time.Now()
		default:
			tokens := p.meter.Tokens()
			return tokens, tokens.Output > 0
		}
	}
	return usage.Tokens{}, false
}

// poll fetches a stored response as its client would.
func (g *Gateway) poll(inbound *requestState, id string) *polled {
	ctx, cancel := context.WithTimeout(g.background.ctx, maxPollFailure)
	defer cancel()
	p := &polled{header: http.Header{}}
	p.object.Scalar = func(key, value string) {
		if key == "status" && !p.object.InParameters() {
			p.state = value
		}
	}
	path := "/v1/responses/" + id
	r, err := http.NewRequestWithContext(meter.NewContext(ctx, &meter.Account{Record: usage.Record{ID: inbound.id}}), http.MethodGet, path, http.NoBody)
	if err != nil {
		return p
	}
	r.RequestURI = path
	g.forwarder.Forward(p, r, &core.Query{Request: core.Request{
		Model: inbound.route.model, Client: inbound.client, URI: path, Frontend: core.OpenAI, NoSlot: true,
		State: core.State{Kind: core.StateResponse, ID: id}, Key: keyLabel(inbound.key), AllowedRegions: inbound.key.Bound(),
		Residency: g.spillResidency(inbound),
	}})
	return p
}

// polled is a ResponseWriter that reads the state and the token counts of a stored response.
type polled struct {
	header http.Header
	status int
	state  string
	object peek.Object
	meter  meter.Meter
}

func (p *polled) Header() http.Header { return p.header }

func (p *polled) Flush() {}

func (p *polled) WriteHeader(status int) {
	if p.status < http.StatusOK {
		p.status = status
	}
}

func (p *polled) Write(b []byte) (int, error) {
	p.WriteHeader(http.StatusOK)
	p.meter.Body(b)
	_, _ = p.object.Write(b) // an invalid object is never complete
	return len(b), nil
}
