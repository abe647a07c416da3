package wan

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/rhumb-lb/rhumb/simulations/wan/link"
)

// fabric is what a WAN has of the kernel.
type fabric struct {
	spaces []*os.File // the sites' namespaces
	tuns   []*os.File // their devices
	clock  *os.File   // a timerfd that wakes who delivers
}

// Open makes the sites. Packets move while [WAN.Run] runs; [WAN.Close] ends the sites.
func Open(ctx context.Context, o Options) (*WAN, error) {
	w, err := newWAN(o)
	if err != nil {
		return nil, err
	}
	clock, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_CLOEXEC|unix.TFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("wan: create timer: %w", err)
	}
	w.fabric.clock = os.NewFile(uintptr(clock), "timer")
	for i := range w.sites {
		if err := w.found(ctx, i); err != nil {
			return nil, errors.Join(fmt.Errorf("wan: site %s: %w", w.sites[i].Name, err), w.Close())
		}
	}
	return w, nil
}

// found makes a site's namespace and its device.
func (w *WAN) found(ctx context.Context, i int) error {
	var tun *os.File
	space, err := newSpace(func() (err error) {
		if tun, err = openTUN(); err == nil {
			err = furnish(ctx, w.sites, i)
		}
		return err
	})
	if space != nil {
		w.fabric.spaces = append(w.fabric.spaces, space)
		w.sites[i].Namespace = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), space.Fd())
	}
	if tun != nil {
		w.fabric.tuns = append(w.fabric.tuns, tun)
	}
	return err
}

// Close ends the sites: it is for after Run. A process that is still in a site lives on,
// in a namespace without network that ends with it.
func (w *WAN) Close() error {
	var errs []error
	for _, f := range slices.Concat(w.fabric.tuns, w.fabric.spaces, []*os.File{w.fabric.clock}) {
		errs = append(errs, f.Close())
	}
	w.fabric = fabric{clock: w.fabric.clock}
	return errors.Join(errs...)
}

// Run moves packets until ctx is done. What is under way then arrives only if Run is
// called again.
func (w *WAN) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	files := append(slices.Clone(w.fabric.tuns), w.fabric.clock)
	for _, f := range files {
		if err := f.SetReadDeadline(time.Time{}); err != nil {
			return fmt.Errorf("wan: %w", err)
		}
	}
	for i := range w.fabric.tuns {
		g.Go(func() error { return unlessDone(ctx, w.read(i)) })
	}
	g.Go(func() error { return unlessDone(ctx, w.deliver()) })
	stop := context.AfterFunc(ctx, func() {
		for _, f := range files {
			_ = f.SetReadDeadline(time.Unix(1, 0)) // fails only when closed
		}
	})
	defer stop()
	return g.Wait()
}

// unlessDone is the error by which something ended, nil if it had to.
func unlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// mtu of all sites' devices: Ethernet's, as almost all of the internet's.
const mtu = 1500

// read takes what a site sends.
func (w *WAN) read(site int) error {
	buffer := make([]byte, mtu)
	for {
		n, err := w.fabric.tuns[site].Read(buffer)
		if err != nil {
			return fmt.Errorf("wan: site %s: %w", w.sites[site].Name, err)
		}
		w.mu.Lock()
		now := w.sinceBegan()
		if w.takeLocked(site, buffer[:n], now) {
			err = w.fabric.arm(w.until - now)
		}
		w.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// batch is how many packets are delivered between two looks at the clock: at 4 µs each an
// eighth of a millisecond, so that no later one waits long for its turn.
const batch = 32

// deliver hands packets to sites when they arrive. It sleeps on a timer of the kernel's
// that is a file to Go's poller: Go's own timers wake up to a millisecond late there, and
// a thread that sleeps in the kernel keeps a share of the scheduler from the others.
func (w *WAN) deliver() error {
	due := make([]link.Parcel, 0, batch)
	var rung [8]byte
	for {
		w.mu.Lock()
		w.flight.Reuse(due)
		now := w.sinceBegan()
		due = w.dueLocked(now, due[:0])
		var err error
		if w.until != awake {
			err = w.fabric.arm(w.until - now)
		}
		w.mu.Unlock()
		if err != nil {
			return err
		}
		for _, p := range due {
			// A site refuses packets while somebody has set its device down.
			_, _ = w.fabric.tuns[p.To].Write(p.Packet)
		}
		if len(due) == 0 {
			if _, err := w.fabric.clock.Read(rung[:]); err != nil {
				return fmt.Errorf("wan: timer: %w", err)
			}
		}
	}
}

// arm lets the timer ring after a time. Whoever calls it holds the WAN's lock, so that
// the timer is set as the last of them wants it.
func (f *fabric) arm(after time.Duration) error {
	raw, err := f.clock.SyscallConn()
	if err != nil {
		return fmt.Errorf("wan: timer: %w", err)
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(max(after, 1)))} // 0 would disarm it
	failed := raw.Control(func(fd uintptr) { err = unix.TimerfdSettime(int(fd), 0, &spec, nil) })
	if err := errors.Join(failed, err); err != nil {
		return fmt.Errorf("wan: set the timer: %w", err)
	}
	return nil
}
