package abuse

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/regions/gateway/gatewaytest"
)

const post = "POST " + generate + " HTTP/1.1\r\nHost: h\r\n"

// holdConnections opens n connections, writes an initial payload and then periodic ones, and waits
// until the gateway has closed them all. If read is false, it reads nothing until then.
// It returns the longest connection lifetime and the responses.
func (v *victim) holdConnections(n int, payload, again string, every time.Duration, read bool) (longest time.Duration, answers string) {
	v.t.Helper()
	var all sync.WaitGroup
	var mu sync.Mutex
	statuses := map[string]int{}
	for range n {
		c, err := v.tryDial()
		if err != nil {
			v.t.Error(err)
			break // still wait for the other connections
		}
		if tcp, ok := c.(*net.TCPConn); ok && !read {
			_ = tcp.SetReadBuffer(2 << 10)
		}
		all.Go(func() {
			defer func() { _ = c.Close() }()
			began := time.Now()
			closed := make(chan string, 1)
			if read {
				go func() {
					text, err := io.ReadAll(c)
					var late net.Error
					if errors.As(err, &late) && late.Timeout() {
						v.t.Error("the gateway does not close the connection")
					}
					closed <- strings.TrimPrefix(string(text[:min(12, len(text))]), "HTTP/1.1 ")
				}()
			}
			_, err := io.WriteString(c, payload)
			status := "never"
			for over := false; !over; {
				select {
				case status = <-closed:
					over = true
				case <-time.After(every):
					// After the gateway has closed, the second write fails at the latest.
					if again != "" || !read {
						_, err = io.WriteString(c, again)
					}
					over = !read && (err != nil || v.pod.open.Load() <= 1)
				}
				if time.Since(began) > waitTimeout {
					v.t.Error("the gateway does not close the connection")
					_ = c.Close()
					over = true
				}
			}
			mu.Lock()
			defer mu.Unlock()
			longest = max(longest, time.Since(began))
			statuses[status]++
		})
	}
	all.Wait()
	return longest, fmt.Sprint(statuses)
}

// TestSlowClients checks that clients with slow headers, bodies or reads are disconnected
// while others are served.
func TestSlowClients(t *testing.T) {
	parallelUnlessHeavy(t)
	n := scaled(50, 1000)
	short := func(l *limits) {
		l.clientStall = 10 * time.Second
		if !*heavy {
			l.head.Time, l.bodyStall, l.clientStall = time.Second, time.Second, 5*time.Second
		}
	}
	for _, x := range []struct {
		name, payload, again string
		read                 bool
	}{
		{"slow heads", post + "X: ", "x", true},
		{"slow bodies", post + "Content-Length: 100000\r\n\r\n", "x", true},
		{"slow chunks", post + "Transfer-Encoding: chunked\r\n\r\n", "1\r\nx\r\n", true},
		{"slow readers", post + "Content-Length: 6\r\n\r\n\"pour\"", "", false},
	} {
		t.Run(x.name, func(t *testing.T) {
			v := attack(t, short)
			b := v.startBystanders(fmt.Sprintf("%d %s", n, x.name))
			longest, answers := v.holdConnections(n, x.payload, x.again, 500*time.Millisecond, x.read)
			b.name += fmt.Sprintf(" (last closed after %v, responses %s)", longest.Round(time.Second/2), answers)
			b.done(float64(64 + n/5)) // about 100 KiB per connection
			v.waitReleased(0)
			eventually(t, func() bool { return v.pod.open.Load() == 0 }, "the pod has no open requests")
			v.checkNoPodFailures()
		})
	}
}

// TestSlowClientsOfAllKinds mixes slow headers, bodies and readers in equal parts.
func TestSlowClientsOfAllKinds(t *testing.T) {
	parallelUnlessHeavy(t)
	n := scaled(20, 333)
	v := attack(t, func(l *limits) {
		l.clientStall = 10 * time.Second
		if !*heavy {
			l.head.Time, l.bodyStall, l.clientStall = time.Second, time.Second, 5*time.Second
		}
	})
	b := v.startBystanders(fmt.Sprintf("%d slow heads, bodies and readers", 3*n))
	var all sync.WaitGroup
	all.Go(func() { v.holdConnections(n, post+"X: ", "x", 500*time.Millisecond, true) })
	all.Go(func() { v.holdConnections(n, post+"Content-Length: 100000\r\n\r\n", "x", 500*time.Millisecond, true) })
	all.Go(func() {
		v.holdConnections(n, post+"Content-Length: 6\r\n\r\n\"pour\"", "", 500*time.Millisecond, false)
	})
	all.Wait()
	b.done(float64(64 + 3*n/5))
	v.waitReleased(0)
	eventually(t, func() bool { return v.pod.open.Load() == 0 }, "the pod has no open requests")
	v.checkNoPodFailures()
}

// TestIdleConnections checks that idle connections use little memory, time out and are
// limited per client.
func TestIdleConnections(t *testing.T) {
	parallelUnlessHeavy(t)
	n := scaled(300, 5000)
	for _, x := range []struct{ name, payload string }{
		{"silent connections", ""},
		{"connections idle after a request", "GET /v2/health/live HTTP/1.1\r\nHost: h\r\n\r\n"},
		{"idle connections of HTTP/2", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00"},
	} {
		t.Run(x.name, func(t *testing.T) {
			v := attack(t, func(l *limits) {
				l.connections.PerClient = 2 * n
				l.head.Idle = 10 * time.Second
				if !*heavy {
					l.head.Time, l.head.Idle = time.Second, time.Second
				}
			})
			b := v.startBystanders(fmt.Sprintf("%d %s", n, x.name))
			longest, _ := v.holdConnections(n, x.payload, "", time.Second, true)
			b.name += fmt.Sprintf(" (the last closed after %v)", longest.Round(time.Second/2))
			b.done(float64(64 + n/20)) // 50 KiB for each
			v.waitReleased(0)
		})
	}
	t.Run("one client's limit", func(t *testing.T) {
		limit := n * 2 / 5
		v := attack(t, func(l *limits) { l.connections.PerClient = limit })
		b := v.startBystanders(fmt.Sprintf("%d connections, %d allowed", n, limit))
		// A client at its limit evicts its own connections, so the bystanders need another
		// address.
		other := net.Dialer{Timeout: waitTimeout, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
		var open []net.Conn
		for range n {
			c, err := other.DialContext(t.Context(), "tcp", v.addr)
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, c)
		}
		eventually(t, func() bool { return int(v.metric("rhumb_guard_closed_total")) == n-limit }, "connections over the limit are closed")
		b.done(64)
		for _, c := range open {
			_ = c.Close()
		}
		v.waitReleased(0)
	})
}

// TestEndlessBodies checks that an endless body is rejected at the size limit and is not
// held in memory.
func TestEndlessBodies(t *testing.T) {
	limit := int64(scaled(4<<20, 100<<20))
	for name, framing := range map[string]string{
		"chunked": "Transfer-Encoding: chunked\r\n\r\n", "announced": fmt.Sprintf("Content-Length: %d\r\n\r\n", limit+1),
	} {
		t.Run(name, func(t *testing.T) {
			v := attack(t, func(l *limits) { l.body = limit })
			const senders = 8
			b := v.startBystanders(fmt.Sprintf("%d endless bodies, %s", senders, name))
			var all sync.WaitGroup
			var sent atomic.Int64
			for range senders {
				all.Go(func() {
					c := v.dial()
					defer func() { _ = c.Close() }()
					answered := make(chan struct{})
					go func() {
						defer close(answered)
						res, err := http.ReadResponse(bufio.NewReader(c), nil)
						if err != nil {
							t.Errorf("no response: %v", err)
							return
						}
						_ = res.Body.Close()
						if res.StatusCode != http.StatusRequestEntityTooLarge || !res.Close {
							t.Errorf("got %s, closed %v, want 413 and a closed connection", res.Status, res.Close)
						}
					}()
					_, err := io.WriteString(c, post+framing)
					part := []byte("10000\r\n" + strings.Repeat("x", 0x10000) + "\r\n")
					for err == nil {
						select {
						case <-answered:
							err = io.EOF
						default:
							var n int
							n, err = c.Write(part)
							sent.Add(int64(n))
						}
					}
					<-answered
				})
			}
			all.Wait()
			b.name += fmt.Sprintf(" (%d MiB sent)", sent.Load()>>20)
			b.done(64)
			v.waitReleased(0)
			eventually(t, func() bool { return v.pod.open.Load() == 0 }, "the pod has no open requests")
			v.checkNoPodFailures()
		})
	}
}

// TestPayloads checks the response to each malformed or ambiguous request.
func TestPayloads(t *testing.T) {
	v := attack(t, nil)
	for _, p := range gatewaytest.Payloads() {
		before := v.pod.received.Load()
		status, closed := v.exchange(p.Text, p.Closed)
		if status != p.Status || closed != p.Closed {
			t.Errorf("%s: %d, closed %v; want %d, closed %v", p.Name, status, closed, p.Status, p.Closed)
		}
		if reached := v.pod.received.Load() > before; reached != (p.Heard != "") {
			t.Errorf("%s: reached the pod: %v", p.Name, reached)
		}
	}
	v.checkNoPodFailures()
	t.Logf("%d payloads", len(gatewaytest.Payloads()))
}

// exchange sends raw bytes, reads one response and reports whether the connection was
// then closed.
func (v *victim) exchange(payload string, closes bool) (status int, closed bool) {
	v.t.Helper()
	c := v.dial()
	defer func() { _ = c.Close() }()
	_, _ = io.WriteString(c, payload) // the gateway may reject the request mid-write
	in := bufio.NewReader(c)
	res, err := http.ReadResponse(in, nil)
	for ; err == nil && res.StatusCode == http.StatusContinue; res, err = http.ReadResponse(in, nil) {
		_ = res.Body.Close()
	}
	if err != nil {
		return 0, true
	}
	_, _ = io.Copy(io.Discard, res.Body)
	_ = res.Body.Close()
	if closes {
		_, err := in.ReadByte()
		return res.StatusCode, err != nil
	}
	return res.StatusCode, res.Close
}

// TestBadBodies sends many malformed, oversized, truncated and abandoned bodies. Any
// response must be a client error, and no failure may be attributed to a pod.
func TestBadBodies(t *testing.T) {
	v := attack(t, func(l *limits) { l.body = 2 << 20 })
	b := v.startBystanders(fmt.Sprintf("%d bad bodies", scaled(300, 10_000)))
	long := strings.Repeat("x", 1<<20+1) // streams through
	kinds := []struct {
		payload string
		stays   bool // wait for a response
	}{
		{post + "Transfer-Encoding: chunked\r\n\r\nzz\r\n", true},
		{post + "Transfer-Encoding: chunked\r\n\r\n6\r\n\"hang\"", false},
		{post + "Transfer-Encoding: chunked\r\nIdempotency-Key: x\r\n\r\n6\r\n\"hang\"\r\n0\r\n\r\n", false},
		{post + "Transfer-Encoding: chunked\r\n\r\n100001\r\n" + long + "\r\nzz\r\n", true},
		{post + "Content-Length: 2000000\r\nIdempotency-Key: x\r\n\r\n" + long, false},
		{post + "Content-Length: 2097153\r\n\r\n", true},
		{post + "Content-Length: 9\r\n\r\nhalf", false},
		{post + "Content-Length: 6\r\n\r\n\"hang\"", false},
		{post + "Content-Length: 6\r\n\r\n\"pour\"", false},
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	statuses := map[int]int{}
	work := make(chan int)
	for range 16 {
		all.Go(func() {
			for i := range work {
				k := kinds[i%len(kinds)]
				c, err := v.tryDial()
				if err != nil {
					t.Error(err)
					continue
				}
				_, _ = io.WriteString(c, k.payload)
				if !k.stays {
					<-time.After(rand.N(20 * time.Millisecond))
					_ = c.Close()
					continue
				}
				res, err := http.ReadResponse(bufio.NewReader(c), nil)
				if err != nil {
					t.Errorf("%.80q: %v", k.payload, err)
				} else {
					_ = res.Body.Close()
					mu.Lock()
					statuses[res.StatusCode]++
					mu.Unlock()
				}
				_ = c.Close()
			}
		})
	}
	for i := range scaled(300, 10_000) {
		work <- i
	}
	close(work)
	all.Wait()
	for status := range statuses {
		if status != http.StatusBadRequest && status != http.StatusRequestEntityTooLarge {
			t.Errorf("responses by status: %v", statuses)
		}
	}
	b.name += fmt.Sprintf(" (responses %v)", statuses)
	b.done(256)
	v.waitReleased(0)
	eventually(t, func() bool { return v.pod.open.Load() == 0 }, "the pod has no open requests")
	v.checkNoPodFailures()
}

// TestLongStreamSurvivesSlowClients checks that a ten-minute stream and a normal client survive repeated
// waves of slow clients.
func TestLongStreamSurvivesSlowClients(t *testing.T) {
	if !*heavy {
		t.Skip("ten minutes; run with -args -heavy")
	}
	v := attack(t, func(l *limits) { l.clientStall = 10 * time.Second })
	b := v.startBystanders("ten minutes")
	rounds := 0
	for began := time.Now(); time.Since(began) < 10*time.Minute; rounds++ {
		var all sync.WaitGroup
		for _, x := range []struct {
			payload, again string
			read           bool
		}{
			{post + "X: ", "x", true}, {post + "Content-Length: 100000\r\n\r\n", "x", true}, {post + "Transfer-Encoding: chunked\r\n\r\n", "1\r\nx\r\n", true},
		} {
			all.Go(func() { _, _ = v.holdConnections(333, x.payload, x.again, time.Second, x.read) })
		}
		all.Wait()
	}
	b.name += fmt.Sprintf(" (%d rounds of 999 slow clients)", rounds)
	b.done(256)
	v.waitReleased(0)
	v.checkNoPodFailures()
}
