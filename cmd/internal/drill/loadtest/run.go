package loadtest

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/director/adminapi"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
	"github.com/rhumb-lb/rhumb/internal/text/mark"
	"github.com/rhumb-lb/rhumb/simulations/requester"
)

// readEvery is the interval at which agents report their load.
const readEvery = time.Second

// ErrNeedsKey means that a gateway has refused a request without a key.
var ErrNeedsKey = errors.New("the gateways need a key")

var errInterrupted = errors.New("the test was interrupted")

// Admin reads an admin API.
type Admin interface {
	Get(ctx context.Context, path string, out any) error
}

// Environment is what a test runs in.
type Environment struct {
	Admin Admin
	// TLS, if not nil, says which certificates of gateways to trust.
	TLS *tls.Config
	// Progress is called once a second.
	Progress func(stage, line string)
}

// Run runs the test with a token, which may be empty. It returns a result unless no load was sent.
func (p *Plan) Run(ctx context.Context, e *Environment, token string) (*Result, error) {
	before, err := p.read(ctx, e.Admin)
	if err != nil {
		return nil, err
	}
	clients := newCrowd(p, e)
	clients.token = token
	loading, stopLoad := context.WithCancel(ctx)
	stop := sync.OnceFunc(func() {
		stopLoad()
		clients.close()
	})
	defer stop()
	firstToken, err := clients.tryEach(loading)
	if err != nil {
		return nil, err
	}
	r := &run{plan: p, env: e, clients: clients, course: newCourse(time.Now(), p), guard: newGuard(p, before, firstToken), latest: before}
	stopped := r.steer(loading)
	stop()
	result := r.result(before)
	if ctx.Err() != nil {
		return result, errInterrupted
	}
	if stopped != nil {
		stopped = fmt.Errorf("the test stopped early: %w", stopped)
	}
	err = result.judge(ctx, p, e.Admin)
	if share := r.window.outputShare(); share < 1 {
		result.Reasons = append(result.Reasons, fmt.Sprintf("Responses ended after %.0f of %d tokens on average, so the test's rates count each only in part.",
			share*float64(p.Requests.Output), p.Requests.Output))
	}
	return result, errors.Join(stopped, err)
}

func (p *Plan) read(ctx context.Context, admin Admin) (map[string]*adminapi.Model, error) {
	const timeout = 5 * time.Second // users are not watched meanwhile
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var all []adminapi.Region
	err := admin.Get(ctx, "/api/v1/regions", &all)
	return modelsByRegion(all, p.served), err
}

// tryEach sends one request to each gateway, and returns the longest time to a first token.
func (c *crowd) tryEach(ctx context.Context) (longest time.Duration, err error) {
	for i, g := range c.plan.gateways {
		began := time.Now()
		firstToken := sync.OnceValue(func() time.Duration { return time.Since(began) })
		err := c.send(ctx, i, func() { firstToken() })
		refusal, isRefusal := errors.AsType[*requester.StatusError](err)
		switch {
		case ctx.Err() != nil:
			return 0, errInterrupted
		case isRefusal && refusal.Code == http.StatusUnauthorized && c.token == "":
			return 0, ErrNeedsKey
		case isRefusal && c.plan.Requests.Body == nil:
			return 0, fmt.Errorf("a chat request to %s failed: %w; "+
				"check that --prompt-tokens and --output-tokens fit the model, or for a model without chat, pass a typical request with --body", g.url, err)
		case isRefusal:
			return 0, fmt.Errorf("a request to %s%s failed: %w; check --body and --path", g.url, c.plan.Requests.Path, err)
		case err != nil:
			return 0, fmt.Errorf("a request to the gateway of %s failed: %w; --url selects another address", mark.Name(g.region), err)
		}
		longest = max(longest, firstToken())
	}
	return longest, nil
}

// run is a test in progress.
type run struct {
	plan    *Plan
	env     *Environment
	clients *crowd
	course  *course
	guard   *guard
	latest  map[string]*adminapi.Model
	window  window
}

// steer adjusts the load until the test is finished or must stop.
func (r *run) steer(ctx context.Context) error {
	for wakeup.Sleep(ctx, readEvery) {
		models, err := r.plan.read(ctx, r.env.Admin)
		if err != nil {
			return err
		}
		own := r.clients.counts()
		if err := r.guard.check(models, own, r.clients.size()); err != nil {
			return err
		}
		r.latest = models
		r.course.step(time.Now(), models, own, r.guard.hasUsers)
		r.clients.follow(ctx, r.course, readEvery)
		if r.course.stage >= measuring {
			if err := r.window.extend(ctx, r); err != nil {
				return err
			}
		}
		if r.course.stage == finished {
			return nil
		}
		r.env.Progress(r.course.stage.String(), r.progress(own))
	}
	return ctx.Err()
}

func (r *run) progress(own tally) string {
	var proven float64
	var cached uint64
	for _, region := range r.plan.Regions {
		m := r.latest[region]
		proven += m.Concurrency
		if m.Caches != nil {
			cached += m.Caches.ProvenTokens
		}
	}
	if r.course.stage == fillingCaches {
		return fmt.Sprintf("proven tokens %d, served requests %d", cached, own.served)
	}
	return fmt.Sprintf("open requests %d, proven slots %.0f, served requests %d", r.clients.size(), proven, own.served)
}
