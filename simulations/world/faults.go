package world

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/regions"
)

// Crash crashes one pod of a region, counting from 0.
func (w *World) Crash(region string, pod int) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	if pod < 0 || pod >= len(s.pods) {
		return fmt.Errorf("no pod %d in %s: index must be 0 to %d", pod, region, len(s.pods)-1)
	}
	s.pods[pod].Crash()
	return nil
}

// Kill ends a region as a power cut would.
func (w *World) Kill(region string) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	return s.kill()
}

// Darken makes a region a black hole: nothing is refused, nothing answers.
func (w *World) Darken(region string) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	return s.darken()
}

// Mute cuts a region off from gossip. It serves on.
func (w *World) Mute(region string) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	s.gate.mute.Store(true)
	return nil
}

// Heal undoes every fault and drain of a region.
func (w *World) Heal(ctx context.Context, region string) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	return s.start(ctx)
}

// Drain drains a region, or ends its drain.
func (w *World) Drain(region string, on bool) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	return s.drain(on)
}

// Weather sets the delay and loss of all links between members.
func (w *World) Weather(delay time.Duration, loss regions.Permille) error {
	if delay < 0 || delay > time.Second || loss < 0 || loss > regions.Whole {
		return errors.New("delay must be 0s to 1s and loss must be 0 to 1000 permille")
	}
	w.weather.Store(&gossip.Impairment{Delay: delay, Loss: loss})
	return nil
}

// impair is what the links of a member suffer: the weather, and the gates at
// both ends.
func (w *World) impair(own *gate) func(netip.Addr) gossip.Impairment {
	return func(peer netip.Addr) gossip.Impairment {
		i := *w.weather.Load()
		i.Cut = own != nil && !own.gossips()
		for _, s := range w.sites {
			i.Cut = i.Cut || s.where.Gateway(s.index).Addr() == peer && !s.gate.gossips()
		}
		return i
	}
}
