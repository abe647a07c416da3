package inprocess

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/rhumb-lb/rhumb/gossip/sockets"
	"github.com/rhumb-lb/rhumb/internal/core"
)

// Crash crashes one pod of a region, counting from 0.
func (w *World) Crash(region string, pod int) error {
	return w.atSite(region, func(s *site) error {
		if pod < 0 || pod >= len(s.pods) {
			return fmt.Errorf("no pod %d in %s: index must be 0 to %d", pod, region, len(s.pods)-1)
		}
		s.pods[pod].Crash()
		return nil
	})
}

func (w *World) atSite(region string, do func(*site) error) error {
	s, err := w.site(region)
	if err != nil {
		return err
	}
	return do(s)
}

// Kill stops a region's agent and pods abruptly, like a power failure.
func (w *World) Kill(region string) error {
	return w.atSite(region, (*site).kill)
}

// Darken black-holes a region: connections are not refused, but nothing responds.
func (w *World) Darken(region string) error {
	return w.atSite(region, (*site).blackHole)
}

// Mute partitions a region from gossip. The region keeps serving requests.
func (w *World) Mute(region string) error {
	return w.atSite(region, func(s *site) error {
		s.gate.mute.Store(true)
		return nil
	})
}

// Heal clears a region's faults and undoes [World.Drain].
func (w *World) Heal(ctx context.Context, region string) error {
	return w.atSite(region, func(s *site) error { return s.start(ctx) })
}

// Drain drains or undrains a region in its agent, without an override.
func (w *World) Drain(region string, on bool) error {
	return w.atSite(region, func(s *site) error { return s.drain(on) })
}

// Weather sets the delay and packet loss of all gossip links.
func (w *World) Weather(delay time.Duration, loss core.Permille) error {
	if delay < 0 || delay > time.Second || loss < 0 || loss > core.Whole {
		return errors.New("delay must be 0s to 1s and loss must be 0 to 1000 permille")
	}
	w.impairment.Store(&sockets.Impairment{Delay: delay, Loss: loss})
	return nil
}

// impair returns the impairment function for a member's gossip links. It applies the
// global delay and loss, and cuts a link if the gate at either end blocks gossip.
// Directors pass a nil gate.
func (w *World) impair(own *gate) func(netip.Addr) sockets.Impairment {
	return func(peer netip.Addr) sockets.Impairment {
		i := *w.impairment.Load()
		i.Cut = own != nil && !own.allowsGossip()
		for _, s := range w.sites {
			i.Cut = i.Cut || s.where.Gateway(s.index).Addr() == peer && !s.gate.allowsGossip()
		}
		return i
	}
}
