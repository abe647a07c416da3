package grpcunary

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// These are the protocol's initial values (RFC 9113 section 6.5.2), except that streams are limited to the
// number that servers are advised to allow until their settings arrive.
const (
	initialWindow  = 1<<16 - 1
	initialStreams = 100
	maxFrame       = 16 << 10
	tableSize      = 4 << 10
	lastStreamID   = 1<<31 - 1
)

const (
	// streamWindow bounds the unread bytes of a response. The connection's window only has to stay open,
	// since each stream is bounded.
	streamWindow, connWindow = 4 << 20, 1 << 30
	// maxQueued is the number of unsent bytes at which requests wait. Acknowledgments cannot wait, so the
	// connection fails if a server that does not read asks for many more of them.
	maxQueued, maxBacklog = 256 << 10, 4 << 20
)

var errUnused = errors.New("the connection was closed because it was no longer needed")

// conn is a connection to a server. One goroutine reads frames and another writes them.
type conn struct {
	transport *Transport
	close     context.CancelFunc // ends the dial or closes the socket
	dialed    chan struct{}      // closed when the dial has ended
	flush     chan struct{}      // tells the writer that out has bytes; capacity 1

	mu        sync.Mutex // guards the following, and the streams
	socket    net.Conn   // nil unless the dial has succeeded
	err       error      // ended the connection
	retired   bool       // no more streams may be reserved
	goneAway  bool       // the server takes no more streams
	settled   bool       // the server's first settings have arrived
	reserved  int        // streams that are open or about to be
	streams   map[uint32]*stream
	waiting   map[*stream]struct{} // streams that need room to send
	nextID    uint32
	idleSince time.Time
	out       []byte // frames for the writer
	unacked   int    // bytes received since the last update of the connection's window

	// These are set by the server.
	maxStreams, window, streamWindow int
}

// newConn returns a connection with one stream reserved.
func newConn(t *Transport, cancel context.CancelFunc) *conn {
	c := &conn{
		transport: t, close: cancel, dialed: make(chan struct{}), flush: make(chan struct{}, 1),
		reserved: 1, streams: map[uint32]*stream{}, waiting: map[*stream]struct{}{}, nextID: 1, out: []byte(http2.ClientPreface),
		maxStreams: initialStreams, window: initialWindow, streamWindow: initialWindow,
	}
	var settings []byte
	for _, s := range []http2.Setting{
		{ID: http2.SettingEnablePush}, {ID: http2.SettingInitialWindowSize, Val: streamWindow}, {ID: http2.SettingMaxHeaderListSize, Val: t.MaxHead},
	} {
		settings = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(settings, uint16(s.ID)), s.Val)
	}
	c.queueLocked(http2.FrameSettings, 0, 0, settings)
	c.queueNumberLocked(http2.FrameWindowUpdate, 0, connWindow)
	return c
}

func (c *conn) reserve() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.retired || c.reserved >= c.maxStreams || int64(c.nextID)+2*int64(c.reserved) >= lastStreamID {
		return false
	}
	c.reserved++
	return true
}

// retireLocked closes the connection as soon as it is idle.
func (c *conn) retireLocked() {
	if c.retired = true; c.reserved == 0 {
		c.failLocked(errUnused)
	}
}

// failLocked closes the connection and ends its streams.
func (c *conn) failLocked(err error) {
	if c.err != nil {
		return
	}
	c.err, c.retired = err, true
	c.close()
	for _, s := range c.streams {
		s.endLocked(err)
	}
	c.wakeSendersLocked()
}

func (c *conn) wakeSendersLocked() {
	for s := range c.waiting {
		wakeup.Notify(s.wake)
	}
}

// queueLocked queues a frame.
func (c *conn) queueLocked(kind http2.FrameType, flags http2.Flags, id uint32, payload []byte) {
	c.queueHeaderLocked(kind, flags, id, len(payload))
	c.out = append(c.out, payload...)
}

// queueHeaderLocked queues the header of a frame. The caller must append size bytes to c.out.
func (c *conn) queueHeaderLocked(kind http2.FrameType, flags http2.Flags, id uint32, size int) {
	c.out = binary.BigEndian.AppendUint32(append(c.out, byte(size>>16), byte(size>>8), byte(size), byte(kind), byte(flags)), id)
	wakeup.Notify(c.flush)
}

// queueNumberLocked queues a frame whose payload is one number.
func (c *conn) queueNumberLocked(kind http2.FrameType, id, n uint32) {
	c.queueHeaderLocked(kind, 0, id, 4)
	c.out = binary.BigEndian.AppendUint32(c.out, n)
}

// run dials, and then serves the connection until it fails or ctx ends.
func (c *conn) run(ctx context.Context, addr string) {
	socket, err := c.transport.Dial(ctx, "tcp", addr)
	c.mu.Lock()
	if err != nil {
		c.failLocked(err)
	} else {
		c.socket = socket
	}
	c.mu.Unlock()
	if close(c.dialed); err != nil {
		return
	}
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	var writer sync.WaitGroup
	writer.Go(func() { c.write(ctx) })
	err = c.read()
	c.mu.Lock()
	c.failLocked(err)
	c.mu.Unlock()
	writer.Wait()
}

// write sends the queued frames, and closes the connection once it has been idle for too long.
func (c *conn) write(ctx context.Context) {
	idle := time.NewTimer(c.transport.IdleTimeout)
	defer idle.Stop()
	for frames := []byte(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-idle.C:
			idle.Reset(c.expire())
			continue
		case <-c.flush:
		}
		runtime.Gosched() // lets the other requests that are ready join this write
		c.mu.Lock()
		frames, c.out = c.out, frames[:0]
		c.wakeSendersLocked()
		c.mu.Unlock()
		if len(frames) == 0 {
			continue
		}
		if _, err := c.socket.Write(frames); err != nil {
			c.mu.Lock()
			c.retireLocked()
			c.mu.Unlock()
			// The reader fails too, but first gets what the server sent before it closed, such as a GOAWAY.
			_ = c.socket.SetReadDeadline(time.Now().Add(time.Second))
			return
		}
	}
}

// expire closes the connection if it has been idle for too long, and returns when to check again.
func (c *conn) expire() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if left := c.transport.IdleTimeout - time.Since(c.idleSince); c.reserved == 0 && left > 0 {
		return left
	} else if c.reserved == 0 {
		c.retireLocked()
	}
	return c.transport.IdleTimeout
}

// read handles frames until the connection fails.
func (c *conn) read() error {
	framer := http2.NewFramer(nil, bufio.NewReaderSize(c.socket, 2*maxFrame))
	framer.ReadMetaHeaders, framer.MaxHeaderListSize = hpack.NewDecoder(tableSize, nil), c.transport.MaxHead
	framer.SetMaxReadFrameSize(maxFrame)
	framer.SetReuseFrames()
	for {
		frame, err := framer.ReadFrame()
		c.mu.Lock()
		if bad, ok := errors.AsType[http2.StreamError](err); ok {
			c.streams[bad.StreamID].resetLocked(bad.Code, bad)
			err = nil
		} else if err == nil {
			err = c.handleLocked(frame)
		}
		c.mu.Unlock()
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		} else if err != nil {
			return err
		}
	}
}

// handleLocked handles a frame. An error ends the connection.
func (c *conn) handleLocked(frame http2.Frame) error {
	s := c.streams[frame.Header().StreamID] // nil if the stream has ended
	switch f := frame.(type) {
	case *http2.MetaHeadersFrame:
		s.headersLocked(f)
	case *http2.DataFrame:
		if c.unacked += int(f.Length); c.unacked >= connWindow/2 {
			c.queueNumberLocked(http2.FrameWindowUpdate, 0, uint32(c.unacked))
			c.unacked = 0
		}
		s.dataLocked(f)
	case *http2.RSTStreamFrame:
		if f.ErrCode == http2.ErrCodeRefusedStream {
			s.refuseLocked()
		} else {
			s.endLocked(http2.StreamError{StreamID: f.StreamID, Code: f.ErrCode})
		}
	case *http2.WindowUpdateFrame:
		if f.StreamID == 0 {
			c.window += int(f.Increment)
		} else if s != nil {
			s.window += int(f.Increment)
		}
		c.wakeSendersLocked()
	case *http2.SettingsFrame:
		if !f.IsAck() {
			c.queueLocked(http2.FrameSettings, http2.FlagSettingsAck, 0, nil)
			if err := f.ForeachSetting(c.applyLocked); err != nil {
				return err
			}
			c.settled = true
			c.wakeSendersLocked()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			c.queueLocked(http2.FramePing, http2.FlagPingAck, 0, f.Data[:])
		}
	case *http2.GoAwayFrame:
		c.goneAway = true
		c.retireLocked()
		for id, s := range c.streams {
			if id > f.LastStreamID {
				s.refuseLocked()
			}
		}
	case *http2.PushPromiseFrame:
		return http2.ConnectionError(http2.ErrCodeProtocol)
	}
	if len(c.out) > maxBacklog {
		return fmt.Errorf("the server has left %d bytes unread", len(c.out))
	}
	return nil
}

func (c *conn) applyLocked(setting http2.Setting) error {
	if setting.ID == http2.SettingMaxConcurrentStreams {
		c.maxStreams = int(setting.Val)
	}
	if setting.ID == http2.SettingInitialWindowSize {
		for _, s := range c.streams {
			s.window += int(setting.Val) - c.streamWindow
		}
		c.streamWindow = int(setting.Val)
	}
	return setting.Valid()
}
