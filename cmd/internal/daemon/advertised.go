package daemon

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// This file lets a director follow a host name in gossip.advertise, such as that of a load balancer. It waits for the name
// to exist. A member cannot change its address, so when the name moves, the director stops and starts again in this process.

const (
	advertisedPoll = 5 * time.Second
	// movedAfter is how many answers in a row must lack the director's address. One may be from a stale cache, or list
	// only some of a load balancer's addresses.
	movedAfter = 3
	// pollsPerWarning spaces the warnings of a director that waits.
	pollsPerWarning = 12
)

// nameFollower prepares a director that follows its advertised name.
type nameFollower struct {
	role role[node.Options]
	poll time.Duration
}

// directorRun is one start of a director.
type directorRun struct {
	serve      func(context.Context) error // nil if the name has no address
	unresolved error
	cfg        *config.Config
	log        *slog.Logger
	advertised netip.Addr
}

// prepare is a [PrepareFunc].
func (f nameFollower) prepare(logTo io.Writer, file string, src config.Source) (func(context.Context) error, error) {
	run, err := f.start(logTo, file, src)
	if err != nil || !run.cfg.AdvertisesName() {
		return run.serve, err
	}
	return func(ctx context.Context) error {
		hangup := make(chan os.Signal, 1)
		signal.Notify(hangup, syscall.SIGHUP) // between two runs, it would kill the process
		defer signal.Stop(hangup)
		canStart := func() error {
			check := src
			check.Role, check.Serving = f.role.name, true
			_, err := config.Load(file, check)
			return err
		}
		for {
			if run.serve == nil {
				f.awaitName(ctx, run)
			} else if moved, err := f.serveUntilMoved(ctx, run, canStart); !moved || err != nil {
				return err
			}
			if ctx.Err() != nil {
				return nil
			}
			if run, err = f.start(logTo, file, src); err != nil {
				return err
			}
		}
	}, nil
}

func (f nameFollower) start(logTo io.Writer, file string, src config.Source) (run directorRun, err error) {
	r := f.role
	r.options = func(cfg *config.Config, k *daemonEnv) (node.Options, error) {
		o, err := f.role.options(cfg, k)
		if k.running == nil { // not a reload
			run.cfg, run.log, run.advertised = cfg, k.log, o.Gossip.Advertise.Addr()
		}
		return o, err
	}
	if run.serve, err = r.prepare(logTo, file, src); errors.Is(err, config.ErrUnresolved) {
		run.unresolved, err = err, nil
	}
	return run, err
}

// awaitName returns once the advertised name has an address, or ctx is canceled.
func (f nameFollower) awaitName(ctx context.Context, run directorRun) {
	for polls, err := 0, run.unresolved; err != nil; polls++ {
		if polls%pollsPerWarning == 0 {
			run.log.Warn("waiting for the name in gossip.advertise", "error", err)
		}
		if !wakeup.Sleep(ctx, f.poll) {
			return
		}
		_, err = run.cfg.LookUpAdvertised(ctx)
	}
}

// serveUntilMoved runs the director until its name has moved. It keeps one whose files would not let it start again.
func (f nameFollower) serveUntilMoved(ctx context.Context, run directorRun, canStart func() error) (moved bool, err error) {
	ctx, stop := context.WithCancel(ctx)
	watched := make(chan bool, 1)
	go func() {
		defer stop()
		watched <- f.awaitMove(ctx, run, canStart)
	}()
	err = run.serve(ctx)
	stop()
	return <-watched, err
}

func (f nameFollower) awaitMove(ctx context.Context, run directorRun, canStart func() error) bool {
	for absences := 0; run.cfg.AdvertisesName() && wakeup.Sleep(ctx, f.poll); {
		addrs, err := run.cfg.LookUpAdvertised(ctx)
		if absences = countAbsence(absences, run.advertised, addrs); absences < movedAfter || err != nil {
			continue
		}
		if err := canStart(); err != nil {
			run.log.Error("the name in gossip.advertise has moved, but the director could not start again; correct its files", "error", err)
			absences = -pollsPerWarning
			continue
		}
		run.log.Warn("the name in gossip.advertise has moved; restarting the director", "from", run.advertised, "to", addrs)
		return true
	}
	<-ctx.Done()
	return false
}

// countAbsence returns how many answers in a row have lacked an address. A failed lookup, which has none, changes nothing.
func countAbsence(before int, own netip.Addr, answer []netip.Addr) int {
	switch {
	case len(answer) == 0:
		return before
	case slices.Contains(answer, own):
		return 0
	default:
		return before + 1
	}
}
