package inventory

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/engines/triton"
)

// A new connection costs more than twice the CPU time of a request on an open one. The KServe port needs one in every
// round, because nothing else shows that a pod drains. Its secondary ports need only show that they respond, so their
// connections stay open while the pod passes its checks. Only a success counts on such a connection. After anything
// else, the caller asks again on a new one.

// keptConns holds a pod's idle connections, by port.
type keptConns struct {
	mu    sync.Mutex
	stop  func() bool // cancels the closing by context; nil while no connections may be kept
	conns [core.OpenAI + 1]net.Conn
}

// open allows connections to be kept until ctx is done or close is called.
func (k *keptConns) open(ctx context.Context) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stop == nil {
		k.stop = context.AfterFunc(ctx, k.close)
	}
}

// close closes the connections, for which a stopping pod would wait.
func (k *keptConns) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stop == nil {
		return
	}
	k.stop()
	k.stop = nil
	for f, conn := range k.conns {
		if conn != nil {
			_ = conn.Close()
			k.conns[f] = nil
		}
	}
}

// take removes a port's connection, which may be nil, and reports whether connections may be kept.
func (k *keptConns) take(f core.Frontend) (_ net.Conn, open bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	conn := k.conns[f]
	k.conns[f] = nil
	return conn, k.stop != nil
}

// put keeps a connection, or closes it.
func (k *keptConns) put(f core.Frontend, conn net.Conn) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.stop == nil || k.conns[f] != nil {
		_ = conn.Close()
		return
	}
	k.conns[f] = conn
}

// exchangeFunc sends a request and reads the response. isNew means that the connection has not been used.
type exchangeFunc func(w io.Writer, r *bufio.Reader, isNew bool) (reusable bool, err error)

var readers = sync.Pool{New: func() any { return bufio.NewReader(nil) }}

// onKept runs an exchange on the kept connection to a secondary port, and reports whether it succeeded. A port with
// TLS has none, since only a handshake shows that its certificate is still good.
func (inv *Inventory) onKept(ctx context.Context, s *state, f core.Frontend, exchange exchangeFunc) bool {
	at := s.pod.At(f)
	if at == s.pod.Addr() || s.ports[f] == portUnused || inv.access.Load().encrypts(&s.pod, at) {
		return false
	}
	conn, open := s.kept.take(f)
	if !open {
		return false
	}
	isNew := conn == nil
	if isNew {
		var err error
		if conn, err = inv.Dial(ctx, "tcp", at.String()); err != nil {
			return false
		}
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	r := readers.Get().(*bufio.Reader)
	defer readers.Put(r)
	r.Reset(io.LimitReader(conn, triton.DefaultOptions().MaxBody))
	defer r.Reset(nil)
	reusable, err := exchange(conn, r, isNew)
	if stop() && err == nil && reusable && r.Buffered() == 0 {
		s.kept.put(f, conn)
	} else {
		_ = conn.Close()
	}
	return err == nil
}

// getKept sends a GET request on the kept connection to a pod's OpenAI port. The status is 0 if that fails.
func (inv *Inventory) getKept(ctx context.Context, s *state, path string) (status int, body []byte) {
	ok := inv.onKept(ctx, s, core.OpenAI, func(w io.Writer, r *bufio.Reader, _ bool) (bool, error) {
		res, text, err := inv.getOn(bufio.NewWriter(w), r, &url.URL{Host: s.pod.OpenAI.String(), Path: path})
		if err != nil {
			return false, err
		}
		status, body = res.StatusCode, text
		return !res.Close && status >= http.StatusOK, nil
	})
	if !ok {
		return 0, nil
	}
	return status, body
}

// responseHead is the part of a response's head that tells its result, and whether its connection can be used again.
type responseHead struct {
	StatusCode int
	Close      bool
}

// getOn sends a GET request on an open connection, and reads the whole response.
func (inv *Inventory) getOn(w *bufio.Writer, r *bufio.Reader, target *url.URL) (_ responseHead, body []byte, err error) {
	req := &http.Request{Method: http.MethodGet, URL: target, Header: http.Header{"User-Agent": {"rhumb"}}}
	inv.Prepare(req)
	if err := cmp.Or(req.Write(w), w.Flush()); err != nil {
		return responseHead{}, nil, err
	}
	res, err := http.ReadResponse(r, req)
	if err != nil {
		return responseHead{}, nil, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err = io.ReadAll(res.Body)
	return responseHead{res.StatusCode, res.Close}, body, err
}
