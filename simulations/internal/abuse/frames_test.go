package abuse

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"testing"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// frames is an HTTP/2 client that writes arbitrary frames.
type frames struct {
	*http2.Framer
	t      *testing.T
	conn   net.Conn
	out    *bufio.Writer
	fields *hpack.Encoder
	block  bytes.Buffer
	id     uint32 // ID of the most recent stream

	ended    chan struct{} // the connection has ended or is not being read
	mu       sync.Mutex
	received map[http2.FrameType]int // guarded by mu, as are the fields below
	resets   map[http2.ErrCode]int
	status   map[string]int
	away     []http2.ErrCode
	text     int // bytes
	failed   error
}

// http2 opens a connection, and optionally never reads from it.
func (v *victim) http2(deaf bool, settings ...http2.Setting) *frames {
	v.t.Helper()
	f := &frames{
		t: v.t, conn: v.dial(), ended: make(chan struct{}),
		received: map[http2.FrameType]int{}, resets: map[http2.ErrCode]int{}, status: map[string]int{},
	}
	f.out = bufio.NewWriterSize(f.conn, 64<<10)
	f.Framer = http2.NewFramer(f.out, bufio.NewReader(f.conn))
	f.AllowIllegalWrites, f.AllowIllegalReads = true, true
	f.fields = hpack.NewEncoder(&f.block)
	_, _ = io.WriteString(f.out, http2.ClientPreface)
	_ = f.WriteSettings(settings...)
	f.flush()
	if deaf {
		close(f.ended)
	} else {
		go f.listen()
	}
	v.t.Cleanup(func() {
		_ = f.conn.Close()
		<-f.ended
	})
	return f
}

// listen records all incoming frames.
func (f *frames) listen() {
	defer close(f.ended)
	table := hpack.NewDecoder(4096, nil)
	for {
		x, err := f.ReadFrame()
		f.mu.Lock()
		if err != nil {
			f.failed = err
			f.mu.Unlock()
			return
		}
		f.received[x.Header().Type]++
		switch x := x.(type) {
		case *http2.RSTStreamFrame:
			f.resets[x.ErrCode]++
		case *http2.GoAwayFrame:
			f.away = append(f.away, x.ErrCode)
		case *http2.DataFrame:
			f.text += len(x.Data())
		case *http2.HeadersFrame:
			fields, _ := table.DecodeFull(x.HeaderBlockFragment())
			for _, h := range fields {
				if h.Name == ":status" {
					f.status[h.Value]++
				}
			}
		}
		f.mu.Unlock()
	}
}

// flush sends the buffered frames. A closed connection is not an error.
func (f *frames) flush() bool { return f.out.Flush() == nil }

// head returns an encoded request header block.
func (f *frames) head(method, path string, more ...hpack.HeaderField) []byte {
	f.block.Reset()
	for _, h := range append([]hpack.HeaderField{
		{Name: ":method", Value: method}, {Name: ":scheme", Value: "http"}, {Name: ":authority", Value: "h"}, {Name: ":path", Value: path},
	}, more...) {
		_ = f.fields.WriteField(h)
	}
	return bytes.Clone(f.block.Bytes())
}

const generate = "/v2/models/llama/generate"

// open sends a request's headers, optionally ending the stream.
func (f *frames) open(whole bool) uint32 {
	f.id += 1 + f.id%2 // 1, 3, 5
	_ = f.WriteHeaders(http2.HeadersFrameParam{StreamID: f.id, BlockFragment: f.head("POST", generate), EndStream: whole, EndHeaders: true})
	return f.id
}

// request sends a request whose body is a command for the pod.
func (f *frames) request(word string) uint32 {
	id := f.open(false)
	_ = f.WriteData(id, true, []byte(`"`+word+`"`))
	return id
}

// waitClosed waits for the gateway to close the connection and returns its GOAWAY codes.
func (f *frames) waitClosed() []http2.ErrCode {
	f.t.Helper()
	<-f.ended
	f.mu.Lock()
	defer f.mu.Unlock()
	var late net.Error
	if errors.As(f.failed, &late) && late.Timeout() {
		f.t.Error("the gateway did not close the connection")
	}
	return f.away
}

// alive checks that the connection still serves.
func (f *frames) alive() {
	f.t.Helper()
	before := f.answered("200")
	f.request("fine")
	if !f.flush() {
		f.t.Fatal("the connection is closed")
	}
	eventually(f.t, func() bool { return f.answered("200") > before }, "the connection still serves")
}

func (f *frames) answered(status string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.status[status]
}
