package grpcunary

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/rhumb-lb/rhumb/internal/testutil/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type noTrace struct{}

func (noTrace) GotConn(net.Conn, bool)  {}
func (noTrace) WroteRequest(error)      {}
func (noTrace) GotFirstByte()           {}
func (noTrace) Got1xx(int, http.Header) {}

// rig is a transport whose connections are pipes.
type rig struct {
	Transport
	dials, open atomic.Int32
}

func newRig(t *testing.T, serve func(net.Conn)) *rig {
	r := &rig{Transport: Transport{IdleTimeout: 4 * time.Second, MaxHead: 1 << 10}}
	r.Dial = func(context.Context, string, string) (net.Conn, error) {
		here, there := net.Pipe()
		r.dials.Add(1)
		r.open.Add(1)
		go func() {
			defer r.open.Add(-1)
			defer there.Close()
			serve(there)
		}()
		return here, nil
	}
	t.Cleanup(r.CloseIdle)
	return r
}

// oneConn is a listener that accepts one connection, and then waits until it is closed.
type oneConn struct {
	net.Listener
	conns chan net.Conn
}

func (l oneConn) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}

func (oneConn) Close() error { return nil }

// serving returns a rig in front of net/http's server, with small limits.
func serving(t *testing.T, h http.HandlerFunc) *rig {
	return newRig(t, func(c net.Conn) {
		l := oneConn{conns: make(chan net.Conn, 1)}
		l.conns <- c
		ended := sync.OnceFunc(func() { close(l.conns) })
		s := &http.Server{Handler: h, Protocols: new(http.Protocols), ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				ended()
			}
		}}
		s.Protocols.SetUnencryptedHTTP2(true)
		s.HTTP2 = &http.HTTP2Config{MaxConcurrentStreams: 3, MaxReceiveBufferPerStream: 64 << 10, MaxReceiveBufferPerConnection: 64 << 10}
		_ = s.Serve(l)
	})
}

func (r *rig) call(ctx context.Context, body string) (*http.Response, string, error) {
	req, _ := http.NewRequest(http.MethodPost, "http://pod/a.B/C", strings.NewReader(body))
	req.Header = http.Header{"X-Long": {strings.Repeat("v", 127), strings.Repeat("w", 300)}}
	res, err := r.Do(ctx, req, noTrace{})
	if err != nil {
		return nil, "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	return res, string(text), err
}

// TestCalls sends more calls, and larger ones, than the limits of either side allow at once.
func TestCalls(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := serving(t, func(w http.ResponseWriter, req *http.Request) {
			body, _ := io.ReadAll(req.Body)
			w.Header().Set("Seen", fmt.Sprint(req.Host, req.URL, len(req.Header["X-Long"][0]), len(req.Header["X-Long"][1]), req.ContentLength))
			_, _ = w.Write(bytes.Repeat(body, 9))
			w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		})
		check := func(size int) {
			body := strings.Repeat("0123456789abcde", size)[:size]
			res, text, err := r.call(t.Context(), body)
			if err != nil || text != strings.Repeat(body, 9) || res.Trailer.Get("Grpc-Status") != "0" ||
				res.Header.Get("Seen") != fmt.Sprint("pod/a.B/C 127 300 ", size) {
				t.Errorf("size %d: %d bytes, %v, %v", size, len(text), res, err)
			}
		}
		check(0)
		var calls sync.WaitGroup
		for _, size := range []int{1, maxFrame + 1, 600_000} {
			calls.Go(func() { check(size) })
		}
		calls.Wait()
		if n := r.dials.Load(); n != 1 {
			t.Errorf("%d connections, want 1", n)
		}
		<-time.After(r.IdleTimeout + time.Second)
		if n := r.open.Load(); n != 0 {
			t.Errorf("%d connections are open after the idle timeout", n)
		}
	})
}

func TestStreamLimitAndCancellation(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		var running atomic.Int32
		r := serving(t, func(_ http.ResponseWriter, req *http.Request) {
			running.Add(1)
			<-req.Context().Done()
			running.Add(-1)
		})
		ctx, cancel := context.WithCancel(t.Context())
		for range 4 {
			go func() {
				if _, _, err := r.call(ctx, "a"); !errors.Is(err, context.Canceled) {
					t.Errorf("error %v, want context.Canceled", err)
				}
			}()
			synctest.Wait()
		}
		if running.Load() != 4 || r.dials.Load() != 2 {
			t.Errorf("%d calls run on %d connections, want 4 on 2", running.Load(), r.dials.Load())
		}
		cancel()
		if synctest.Wait(); running.Load() != 0 || r.open.Load() != 2 {
			t.Errorf("after canceling, %d calls run on %d connections, want 0 on 2", running.Load(), r.open.Load())
		}
	})
}

func TestFirstBurstRespectsTheStreamLimit(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := serving(t, func(http.ResponseWriter, *http.Request) { <-time.After(time.Second) })
		dial := r.Dial
		r.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
			<-time.After(time.Millisecond)
			return dial(ctx, network, addr)
		}
		var calls sync.WaitGroup
		for range 30 {
			calls.Go(func() {
				if _, _, err := r.call(t.Context(), "a"); err != nil {
					t.Error(err)
				}
			})
		}
		if calls.Wait(); r.dials.Load() != 10 {
			t.Errorf("%d connections for 30 calls, want 10", r.dials.Load())
		}
	})
}

func TestResponseBeforeTheBodyIsRead(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		r := serving(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "no") })
		if _, text, err := r.call(t.Context(), strings.Repeat("x", 1<<20)); text != "no" || err != nil {
			t.Errorf("got %q, %v", text, err)
		}
	})
}

// frames returns the bytes that script writes. head writes a HEADERS frame from names and values.
func frames(script func(f *http2.Framer, head func(end bool, fields ...string))) []byte {
	var out, block bytes.Buffer
	f, encoder := http2.NewFramer(&out, nil), hpack.NewEncoder(&block)
	script(f, func(end bool, fields ...string) {
		for block.Reset(); len(fields) > 0; fields = fields[2:] {
			_ = encoder.WriteField(hpack.HeaderField{Name: fields[0], Value: fields[1]})
		}
		_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true, EndStream: end})
	})
	return out.Bytes()
}

// callScripted makes a call to a server that sends reply and then closes the connection.
func callScripted(t *testing.T, reply []byte) (text string, err error) {
	virtualtime.Test(t, func(t *testing.T) {
		r := newRig(t, func(c net.Conn) {
			go func() { _, _ = io.Copy(io.Discard, c) }()
			synctest.Wait()
			_, _ = c.Write(reply)
			synctest.Wait()
		})
		_, text, err = r.call(t.Context(), "a")
	})
	return text, err
}

type headFunc = func(end bool, fields ...string)

var replies = []struct {
	want  error
	reply []byte
}{
	{nil, frames(func(_ *http2.Framer, head headFunc) { head(false, ":status", "103"); head(true, ":status", "200") })},
	{nil, frames(func(f *http2.Framer, head headFunc) {
		_ = f.WriteGoAway(1, http2.ErrCodeNo, nil)
		head(false, ":status", "200")
		_ = f.WriteDataPadded(1, true, nil, make([]byte, 9))
	})},
	{ErrRefused, frames(func(f *http2.Framer, _ headFunc) { _ = f.WriteGoAway(0, http2.ErrCodeNo, nil) })},
	{ErrRefused, frames(func(f *http2.Framer, _ headFunc) { _ = f.WriteRSTStream(1, http2.ErrCodeRefusedStream) })},
	{errMalformed, frames(func(f *http2.Framer, head headFunc) {
		head(false, ":status", "200")
		_ = f.WriteRSTStream(1, http2.ErrCodeRefusedStream)
	})},
	{http2.StreamError{StreamID: 1, Code: http2.ErrCodeInternal}, frames(func(f *http2.Framer, _ headFunc) { _ = f.WriteRSTStream(1, http2.ErrCodeInternal) })},
	{io.ErrUnexpectedEOF, frames(func(_ *http2.Framer, head headFunc) { head(false, ":status", "200") })},
	{io.ErrUnexpectedEOF, nil},
	{errMalformed, frames(func(f *http2.Framer, _ headFunc) { _ = f.WriteData(1, true, []byte("a")) })},
	{errMalformed, frames(func(_ *http2.Framer, head headFunc) { head(true, "a", "b") })},
	{errMalformed, frames(func(_ *http2.Framer, head headFunc) { head(false, ":status", "200"); head(false, "a", "b") })},
	{errMalformed, frames(func(_ *http2.Framer, head headFunc) { head(true, ":status", "200", "a", strings.Repeat("b", 1000)) })},
}

func TestUnusualReplies(t *testing.T) {
	for i, c := range replies {
		if _, err := callScripted(t, c.reply); !errors.Is(err, c.want) {
			t.Errorf("reply %d: error %v, want %v", i, err, c.want)
		}
	}
}

// FuzzReply checks that a call ends whatever the server sends, and leaves no goroutine behind.
func FuzzReply(f *testing.F) {
	for _, c := range replies {
		f.Add(c.reply)
	}
	f.Fuzz(func(t *testing.T, reply []byte) {
		if text, err := callScripted(t, reply); len(text) > len(reply) || errors.Is(err, io.EOF) {
			t.Errorf("got %d bytes and %v from a reply of %d", len(text), err, len(reply))
		}
	})
}
