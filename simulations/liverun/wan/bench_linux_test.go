package wan

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/simulations/liverun/wan/link"
)

// BenchmarkAdded sends datagrams at a fixed rate and reports the latency beyond the
// configured delay. Sender, receiver and WAN share the machine's cores.
func BenchmarkAdded(b *testing.B) {
	for _, perSecond := range []int{100, 1000, 10_000} {
		b.Run(fmt.Sprintf("%d-per-second", perSecond), func(b *testing.B) {
			const delay = 20 * ms
			w := open(b, link.Change{Delay: ptr(delay)})
			from, to := socket(b, w, "a", addresses(b, w, "a")[0]), socket(b, w, "b", addresses(b, w, "b")[0])
			began := time.Now()
			added := make(chan []time.Duration, 1)
			go func() {
				var all []time.Duration
				var stamp [8]byte
				for range b.N {
					if _, err := to.Read(stamp[:]); err != nil {
						break
					}
					sent := time.Duration(binary.BigEndian.Uint64(stamp[:]))
					all = append(all, time.Since(began)-sent-delay)
				}
				added <- all
			}()
			b.ResetTimer()
			pace := time.NewTicker(max(ms, time.Second/time.Duration(perSecond)))
			defer pace.Stop()
			each := max(1, perSecond/1000)
			for sent := 0; sent < b.N; {
				<-pace.C
				for range min(each, b.N-sent) {
					stamp := binary.BigEndian.AppendUint64(nil, uint64(time.Since(began)))
					if _, err := from.WriteToUDPAddrPort(stamp, addrOf(to)); err != nil {
						b.Fatal(err)
					}
					sent++
				}
			}
			all := <-added
			slices.Sort(all)
			for name, share := range map[string]int{"p50": 500, "p99": 990, "max": 1000} {
				b.ReportMetric(float64(all[(len(all)-1)*share/1000].Microseconds()), name+"-µs")
			}
			clock := w.State().Clock
			b.ReportMetric(float64(clock.Late)*100/float64(clock.Delivered), "late-%")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkDatagrams measures datagram throughput. The window fits the receiver's buffer,
// so nothing is lost.
func BenchmarkDatagrams(b *testing.B) {
	for _, size := range []int{100, 1400} {
		b.Run(fmt.Sprintf("%d-bytes", size), func(b *testing.B) {
			w := open(b, link.Change{})
			from, to := socket(b, w, "a", addresses(b, w, "a")[0]), socket(b, w, "b", addresses(b, w, "b")[0])
			const window = 64
			room := make(chan struct{}, window)
			done := make(chan struct{})
			go func() {
				defer close(done)
				buffer := make([]byte, mtu)
				for range b.N {
					if _, err := to.Read(buffer); err != nil {
						return
					}
					<-room
				}
			}()
			text := make([]byte, size)
			b.ResetTimer()
			for range b.N {
				room <- struct{}{}
				if _, err := from.WriteToUDPAddrPort(text, addrOf(to)); err != nil {
					b.Fatal(err)
				}
			}
			<-done
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "packets/s")
		})
	}
}

// BenchmarkTCP measures the throughput of one connection with 1 ms of delay each way.
func BenchmarkTCP(b *testing.B) {
	w := open(b, link.Change{Delay: ptr(ms)})
	var l net.Listener
	err := w.Do("b", func() (err error) {
		l, err = net.Listen("tcp", netip.AddrPortFrom(addresses(b, w, "b")[0], 0).String())
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
	got := make(chan int64, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			got <- 0
			return
		}
		n, _ := io.Copy(io.Discard, c)
		got <- n
		_ = c.Close()
	}()
	c, err := w.Dial(b.Context(), "a", "tcp", l.Addr().String())
	if err != nil {
		b.Fatal(err)
	}
	text := make([]byte, 64<<10)
	b.SetBytes(int64(len(text)))
	b.ResetTimer()
	for range b.N {
		if _, err := c.Write(text); err != nil {
			b.Fatal(err)
		}
	}
	_ = c.Close()
	if n := <-got; n != int64(b.N)*int64(len(text)) {
		b.Errorf("%d bytes arrived", n)
	}
	_ = l.Close()
}
