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

	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// fabric holds a WAN's kernel resources.
type fabric struct {
	namespaces []*os.File // the sites' namespaces
	tuns       []*os.File // one TUN device per site
	clock      *os.File   // a timerfd that wakes the delivery loop
}

// Open creates the sites. Call [WAN.Run] to forward packets and [WAN.Close] to remove the
// sites.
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
		if err := w.createSite(ctx, i); err != nil {
			return nil, errors.Join(fmt.Errorf("wan: create site %s: %w", w.sites[i].Name, err), w.Close())
		}
	}
	return w, nil
}

// createSite creates a site's namespace and TUN device.
func (w *WAN) createSite(ctx context.Context, i int) error {
	return inNamespace(enterNewNamespace, func() error {
		space, err := os.Open(threadNamespace)
		if err != nil {
			return err
		}
		w.fabric.namespaces = append(w.fabric.namespaces, space)
		w.sites[i].Namespace = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), space.Fd())
		tun, err := openTUN()
		if err != nil {
			return err
		}
		w.fabric.tuns = append(w.fabric.tuns, tun)
		return configureNetwork(ctx, w.sites, i)
	})
}

// Close removes the sites. Call it after Run has returned. A process still in a site
// keeps running without a network, and the namespace disappears when it exits.
func (w *WAN) Close() error {
	var errs []error
	for _, f := range slices.Concat(w.fabric.tuns, w.fabric.namespaces, []*os.File{w.fabric.clock}) {
		errs = append(errs, f.Close())
	}
	w.fabric = fabric{clock: w.fabric.clock}
	return errors.Join(errs...)
}

// Run forwards packets until ctx is canceled. Packets still in flight are delivered only
// if Run is called again.
func (w *WAN) Run(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	files := append(slices.Clone(w.fabric.tuns), w.fabric.clock)
	for _, f := range files {
		if err := f.SetReadDeadline(time.Time{}); err != nil {
			return fmt.Errorf("wan: clear read deadline: %w", err)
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

// unlessDone returns err, or nil if err is the timeout with which Run interrupts reads when ctx is
// canceled.
func unlessDone(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	return err
}

// mtu is the MTU of every TUN device. It matches Ethernet and most Internet paths.
const mtu = 1500

// read queues the packets that a site sends.
func (w *WAN) read(site int) error {
	buffer := make([]byte, mtu)
	for {
		n, err := w.fabric.tuns[site].Read(buffer)
		if err != nil {
			return fmt.Errorf("wan: read packet from site %s: %w", w.sites[site].Name, err)
		}
		w.mu.Lock()
		now := w.elapsed()
		if w.enqueueLocked(site, buffer[:n], now) {
			err = w.fabric.arm(w.wakeAt - now)
		}
		w.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// batch is the maximum number of packets delivered between two reads of the clock. Delivering a
// packet takes 4 µs, so a batch delays later packets by at most 0.13 ms.
const batch = 32

// deliver writes packets to their destination sites when they are due. It waits on a
// timerfd through the runtime's poller: Go timers can fire up to 1 ms late, and sleeping
// in a system call would hold a scheduler slot that other goroutines need.
func (w *WAN) deliver() error {
	due := make([]link.Parcel, 0, batch)
	var rung [8]byte
	for {
		w.mu.Lock()
		w.flight.Reuse(due)
		now := w.elapsed()
		due = w.dueLocked(now, due[:0])
		var err error
		if w.wakeAt != awake {
			err = w.fabric.arm(w.wakeAt - now)
		}
		w.mu.Unlock()
		if err != nil {
			return err
		}
		for _, p := range due {
			// The write fails while the site's device is down, which drops the packet.
			_, _ = w.fabric.tuns[p.To].Write(p.Packet)
		}
		if len(due) == 0 {
			if _, err := w.fabric.clock.Read(rung[:]); err != nil {
				return fmt.Errorf("wan: wait for timer: %w", err)
			}
		}
	}
}

// arm sets the delivery timer. The caller must hold WAN.mu, so that the most recent
// deadline wins.
func (f *fabric) arm(after time.Duration) error {
	raw, err := f.clock.SyscallConn()
	if err != nil {
		return fmt.Errorf("wan: access timer: %w", err)
	}
	spec := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(max(after, 1)))} // 0 would disarm it
	failed := raw.Control(func(fd uintptr) { err = unix.TimerfdSettime(int(fd), 0, &spec, nil) })
	if err := errors.Join(failed, err); err != nil {
		return fmt.Errorf("wan: set the timer: %w", err)
	}
	return nil
}
