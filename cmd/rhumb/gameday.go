package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/director/today"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/override"
	"github.com/rhumb-lb/rhumb/simulations"
	"github.com/rhumb-lb/rhumb/simulations/gameday"
	"github.com/rhumb-lb/rhumb/simulations/report"
)

// realRun is how a drill is run against a real fleet.
type realRun struct {
	op   issuer
	ask  canary
	day  gameday.Options
	goes bool
}

func (r *realRun) flags(cmd *cobra.Command) {
	r.op.daemon = &adminclient.Options{}
	f := cmd.Flags()
	f.StringVar(&r.op.daemon.Address, "target", "", "run against the real fleet whose director has this admin `address`: https://HOST:PORT, or IP:PORT on this host")
	f.StringVar(&r.op.daemon.TokenFile, "token-file", "", "`file` with the target's admin token")
	f.StringVar(&r.op.daemon.CAFile, "ca-file", "", "CA certificate `file` for the target (default: system roots)")
	r.op.signs(cmd)
	r.ask.flags(cmd)
	f.DurationVar(&r.day.Every, "every", 200*time.Millisecond, "`interval` between canary requests")
	f.Float64Var(&r.day.Abort, "abort", 0.2, "roll back if more than this `fraction` of the last 20 canary requests fail")
	f.BoolVar(&r.goes, "yes", false, "apply the drill to the target instead of doing a dry run")
}

// run runs the only drill of d, or says what it would do.
func (r *realRun) run(cmd *cobra.Command, d *drillRun) error {
	if len(d.Drills) != 1 || d.isLive || len(d.compare) > 0 || d.Seeds > 1 || d.stage.Scale > 0 {
		return badInput{errors.New("--target takes one drill and cannot be combined with --live, --compare, --seeds or --scale")}
	}
	c, err := adminclient.New(*r.op.daemon)
	if err != nil {
		return badInput{err}
	}
	o := r.day
	o.Drill, o.Fleet, o.Say = d.Drills[0], newRealFleet(&r.op, cmd, c), func(s string) { cmd.PrintErrln(s) }
	if err := gameday.Can(o.Drill); err != nil {
		return badInput{err}
	}
	if !r.goes {
		return foretell(cmd, c, o.Drill)
	}
	if o.Every <= 0 {
		return badInput{fmt.Errorf("--every %s: must be positive", o.Every)}
	}
	if o.Ask, err = r.ask.asker(); err != nil {
		return badInput{err}
	}
	result, err := gameday.Run(cmd.Context(), o)
	if result == nil {
		return err
	}
	runs := []report.Run{{Drill: o.Drill, Result: result}}
	return errors.Join(err, d.write(cmd, runs), failures(runs))
}

// foretell says what a drill would do.
func foretell(cmd *cobra.Command, c *adminclient.Client, d *simulations.Drill) error {
	out := lines{}
	for _, f := range d.Timeline {
		q := url.Values{}
		for _, g := range d.Timeline { // what holds by then
			switch {
			case g.At > f.At || g.For > 0 && f.At >= g.At+g.For:
			case g.Do == simulations.Weight:
				q.Add("weight", fmt.Sprintf("%s=%d", g.Region, g.Share))
			default:
				q.Add("drain", string(g.Region))
			}
		}
		var would struct{ Strains []string }
		if err := c.Get(cmd.Context(), "/api/v1/preflight?"+q.Encode(), &would); err != nil {
			return err
		}
		out = append(out, fmt.Sprintf("%s: %s", f.At, &f))
		for _, s := range would.Strains {
			out = append(out, "  would be rejected at current load: "+s)
		}
	}
	return show(cmd, append(out, "dry run: nothing was changed; add --yes to run the drill"))
}

// realFleet is a fleet as an operator orders it by a director.
type realFleet struct {
	op  *issuer
	cmd *cobra.Command
	c   *adminclient.Client
	day string // the reason of its orders, by which it knows them from others'
}

func newRealFleet(op *issuer, cmd *cobra.Command, c *adminclient.Client) *realFleet {
	return &realFleet{op, cmd, c, "game day of " + time.Now().UTC().Format(time.RFC3339Nano)}
}

// Order implements gameday.Fleet.
func (f *realFleet) Order(ctx context.Context, o gameday.Order, ends time.Duration) error {
	old, err := f.standing(ctx, o)
	switch {
	case err != nil:
		return err
	case old != nil:
		return fmt.Errorf("an override already exists: %s, %s", old, old.By())
	}
	f.op.reason, f.op.hold = f.day, ends
	_, err = f.op.say(f.cmd, f.c, override.Override{Do: override.Do(o.Do), Region: o.Region, Weight: o.Share})
	return err
}

// Lift implements gameday.Fleet. What others have ordered stays.
func (f *realFleet) Lift(ctx context.Context, o gameday.Order) error {
	old, err := f.standing(ctx, o)
	if err != nil || old == nil || old.Reason != f.day {
		return err
	}
	f.cmd.SetContext(ctx) // the command's own may be over
	_, err = f.op.say(f.cmd, f.c, override.Override{Do: override.Do(o.Do), Region: o.Region, Lifts: true})
	return err
}

// standing is the word of an order's kind that is said of its region, whoever said it, nil if none is. One
// that has no effect, as a weight while the region is drained, is one, too.
func (f *realFleet) standing(ctx context.Context, o gameday.Order) (*override.Override, error) {
	var s override.Standing
	err := f.c.Get(ctx, overridesPath, &s)
	all := s.Holds
	for _, lost := range s.Lost {
		all = append(all, lost.Override)
	}
	for i := range all {
		if all[i].Do == override.Do(o.Do) && all[i].Region == o.Region {
			return &all[i], err
		}
	}
	return nil, err
}

// Look implements gameday.Fleet.
func (f *realFleet) Look(ctx context.Context) (gameday.Sight, error) {
	out := gameday.Sight{Loads: map[regions.ID]gameday.Load{}, Sent: map[regions.ID]float64{}}
	all, err := allRegions(ctx, f.c)
	for _, r := range all {
		requests, slots := r.load()
		out.Loads[r.ID] = gameday.Load{Load: float64(requests), Slots: slots}
	}
	var s override.Standing
	if err == nil {
		err = f.c.Get(ctx, overridesPath, &s)
	}
	for _, lost := range s.Lost {
		if lost.To.Reason == f.day { // to another of the day
			s.Holds = append(s.Holds, lost.Override)
		}
	}
	for _, o := range s.Holds {
		if o.Reason == f.day {
			out.Holds = append(out.Holds, gameday.Order{Do: simulations.Do(o.Do), Region: o.Region, Share: o.Weight})
		}
	}
	var would today.Answers
	if err == nil {
		err = f.c.Get(ctx, "/api/v1/answers", &would)
	}
	for id, part := range would.Sent() {
		out.Sent[regions.ID(id)] = part
	}
	return out, err
}

// canary is a request that tells how clients fare.
type canary struct{ url, body, key string }

func (x *canary) flags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&x.url, "ask", "", "`URL` for canary requests, with the host name that clients use")
	cmd.Flags().StringVar(&x.body, "body", "", "`file` with a JSON body to POST in canary requests (default: GET)")
	cmd.Flags().StringVar(&x.key, "key-file", "", "`file` with an API key for canary requests")
}

// canaryPatience is for a whole answer: those of a canary are short.
const canaryPatience = 30 * time.Second

// asker makes requests, each with a connection and a lookup of its own.
func (x *canary) asker() (func(context.Context) gameday.Answer, error) {
	if x.url == "" {
		return nil, errors.New("--ask URL is required, for example https://chat.example.com/v1/models")
	}
	method, body, err := http.MethodGet, []byte(nil), error(nil)
	if x.body != "" {
		method = http.MethodPost
		body, err = os.ReadFile(x.body)
	}
	key := []byte(nil)
	if x.key != "" && err == nil {
		key, err = os.ReadFile(x.key)
	}
	if _, bad := url.ParseRequestURI(x.url); err != nil || bad != nil {
		return nil, errors.Join(err, bad)
	}
	c := &http.Client{Timeout: canaryPatience, Transport: &http.Transport{DisableKeepAlives: true}}
	return func(ctx context.Context) (a gameday.Answer) {
		began := time.Now()
		req, _ := http.NewRequestWithContext(ctx, method, x.url, bytes.NewReader(body)) // as one was made before
		req.Header.Set("Content-Type", "application/json")
		if key != nil {
			req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(key)))
		}
		res, err := c.Do(req)
		if err != nil {
			return gameday.Answer{Err: err}
		}
		defer func() { _ = res.Body.Close() }()
		a.Region = regions.ID(res.Header.Get("Rhumb-Region"))
		n, err := io.ReadFull(res.Body, make([]byte, 1))
		if errors.Is(err, io.EOF) {
			err = nil // an answer without a body
		}
		if a.First = time.Since(began); n > 0 {
			_, err = io.Copy(io.Discard, res.Body)
			a.Cut = err != nil
		}
		if res.StatusCode >= http.StatusBadRequest {
			err = errors.Join(err, fmt.Errorf("unexpected status %s", res.Status))
		}
		a.Err = err
		return a
	}, nil
}
