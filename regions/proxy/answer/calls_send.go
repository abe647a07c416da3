package answer

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/rhumb-lb/rhumb/regions/engines/triton/inferencepb"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
	"github.com/rhumb-lb/rhumb/regions/proxy/tensors"
)

// Open implements Payload. The body yields the unfinished requests, then new ones as they
// arrive.
func (c *Calls) Open(onProgress func()) io.ReadCloser {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.body != nil {
		c.body.closed = true
	}
	for _, t := range c.requests {
		t.sent, t.podError = false, nil
	}
	c.in, c.pass, c.heard, c.draining = nil, 0, 0, false
	clear(c.failed)
	c.body = &podBody{calls: c, onProgress: onProgress}
	if c.pumped == nil {
		c.pumped = make(chan struct{})
		go c.pump()
	}
	c.change.Broadcast()
	return c.body
}

// podBody is the request body for one pod. Read blocks until the client sends. Closing or
// replacing the body unblocks it without consuming a request.
type podBody struct {
	calls      *Calls
	onProgress func()
	out        []byte // rest of the message being sent
	hasLeader  bool   // a request has been sent
	closed     bool
	ended      bool // half-closed toward the pod, although the client's stream is open
}

// Read returns the next bytes of the requests for the pod.
func (w *podBody) Read(p []byte) (int, error) {
	n, err := w.take(p)
	if n > 0 {
		w.onProgress()
	}
	return n, err
}

func (w *podBody) take(p []byte) (int, error) {
	c := w.calls
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case w.closed:
			return 0, io.ErrClosedPipe
		case w.ended:
			return 0, io.EOF
		}
		if len(w.out) == 0 {
			w.out = c.nextLocked()
		}
		switch {
		case len(w.out) > 0:
			n := copy(p, w.out)
			w.out = w.out[n:]
			c.change.Broadcast()
			return n, nil
		case c.clientErr != nil && (!errors.Is(c.clientErr, io.EOF) || !c.unsentLocked()):
			return 0, c.clientErr
		}
		c.change.Wait()
	}
}

// Close unblocks Read.
func (w *podBody) Close() error {
	c := w.calls
	c.mu.Lock()
	defer c.mu.Unlock()
	w.closed = true
	c.change.Broadcast()
	return nil
}

// Leaves reports whether the current pod should receive no more requests.
func (c *Calls) Leaves() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.draining
}

// Rest half-closes the stream to the current pod if no response is outstanding, so that the pod can
// be released. The first result reports whether the stream was half-closed. The second is true if,
// in addition, the pod is not still generating output that the client no longer needs.
func (c *Calls) Rest() (rests, whole bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pinnedLocked() || !c.begun || c.clientErr != nil && !c.draining || c.body == nil || c.pass > 0 || len(c.in) > 0 {
		return false, false
	}
	whole = true
	for _, t := range c.requests {
		switch {
		case t.complete:
			whole = false
		case t.sent, !c.draining:
			return false, false
		}
	}
	c.requests = slices.DeleteFunc(c.requests, func(t *streamRequest) bool { return t.complete })
	c.body.ended = true
	c.change.Broadcast()
	return true, whole
}

// Await blocks until an idle stream has a new request. Otherwise it returns the error that
// ended the client's side (io.EOF for a half-close) or the cause of ctx.
func (c *Calls) Await(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.change.Broadcast()
	})()
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.unsentLocked():
			c.reportLeaderLocked()
			return nil
		case c.clientErr != nil:
			return c.clientErr
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}
		c.change.Wait()
	}
}

// unsentLocked reports whether any input is waiting to be sent to the pod.
func (c *Calls) unsentLocked() bool {
	return len(c.unparsed) > 0 || slices.ContainsFunc(c.requests, func(t *streamRequest) bool { return !t.sent })
}

// nextLocked returns the next message for the pod, or nil if there is none or no slot is free.
func (c *Calls) nextLocked() []byte {
	if frame := c.nextCancellationLocked(); frame != nil {
		return frame
	}
	for _, t := range c.requests {
		switch {
		case c.draining:
			return nil
		case t.sent:
			continue
		case c.pinnedLocked():
		case c.runningLocked() > c.held && !c.slots.Take():
			c.pollLocked()
			return nil
		case c.runningLocked() > c.held:
			c.held++
		}
		t.sent = true
		c.reportSentLocked(t)
		return c.frameLocked(t)
	}
	out := c.unparsed
	c.unparsed = nil
	return out
}

// slotPollInterval is how often a stream tries to claim an additional slot.
// Streams poll rather than being notified of free slots, because requests in
// the gateway's queue have no slot at all and take priority.
const slotPollInterval = 20 * time.Millisecond

func (c *Calls) pollLocked() {
	if c.polled {
		return
	}
	c.polled = true
	time.AfterFunc(slotPollInterval, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.polled = false
		c.change.Broadcast()
	})
}

// pump reads the client's requests until an error or EOF, at the pace set by waitToRead.
func (c *Calls) pump() {
	defer close(c.pumped)
	var err error
	for err == nil {
		err = c.readRequest()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clientErr = cmp.Or(c.clientErr, err)
	c.change.Broadcast()
}

// readRequest reads one request, or one chunk of an unparsed stream.
func (c *Calls) readRequest() error {
	if c.waitToRead(true) {
		part := make([]byte, 32<<10) // the proxy's copy buffer size
		n, err := c.from.Read(part)
		c.add(part[:n])
		return err
	}
	var head [prefix]byte
	if n, err := io.ReadFull(c.from, head[:]); err != nil {
		c.add(head[:n])
		return err
	}
	size := int(binary.BigEndian.Uint32(head[1:]))
	if size > c.opts.Keep-c.Size() {
		c.waitToRead(false) // send the waiting requests first, which may bring their total size below Keep
	}
	if head[0] != 0 || size > c.opts.Keep-c.Size() {
		c.add(head[:])
		return nil
	}
	frame := slices.Grow(head[:], size)[:prefix+size]
	n, err := io.ReadFull(c.from, frame[prefix:])
	m := new(inferencepb.ModelInferRequest)
	if err != nil || proto.Unmarshal(frame[prefix:], m) != nil {
		c.add(frame[:prefix+n])
		if err == io.EOF {
			return io.ErrUnexpectedEOF // the header has arrived
		}
		return err
	}
	c.begin(m, frame)
	return nil
}

// waitToRead blocks until the client should be read again, and reports whether the stream is relayed
// unparsed. ahead allows reading past requests that wait for a slot.
func (c *Calls) waitToRead(ahead bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.clientErr == nil && c.unsentLocked() && (!ahead || !c.readsAheadLocked()) {
		c.change.Wait()
	}
	return c.opaque
}

// add queues unparsed bytes for the pod.
func (c *Calls) add(p []byte) {
	if len(p) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopTrackingLocked()
	c.unparsed, c.untrackedBytes = append(c.unparsed, p...), c.untrackedBytes+len(p)
	c.change.Broadcast()
}

// begin queues a parsed request for the pod.
func (c *Calls) begin(m *inferencepb.ModelInferRequest, frame []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.change.Broadcast()
	t := &streamRequest{clientID: m.GetId(), frame: frame, size: len(frame), number: c.received}
	c.received++
	c.stateful = c.stateful || m.GetParameters()[sequenceID] != nil
	if t.target = c.targetLocked(m); t.target != nil {
		m.Id, t.canceled, t.target.canceled = t.target.id, true, true
	} else {
		m.Id = c.aliasLocked(m.GetId())
	}
	delegated := tensors.TakeDelegated(m)
	if c.opts.Profile.Counted {
		delegated.AskCall(m)
	}
	t.optional = c.optionalCounts(m)
	if t.id = m.GetId(); t.id != t.clientID || delegated != nil {
		t.frame = appendMessage(nil, m)
	}
	t.text = resume.OpenInference(c.opts.Profile, c.opts.Limits, m)
	if first := t.text.Request(); first != m {
		t.frame = appendMessage(nil, first)
	}
	c.requests = append(c.requests, t)
	if c.begun && t.target == nil && c.opts.Arrived != nil {
		c.opts.Arrived()
	}
	c.begun = true
}

// sequenceID is the parameter of Triton's sequence extension, for which a pod keeps state
// between requests.
const sequenceID = "sequence_id"

// aliasLocked returns a unique request ID for the pod: the client's, with a suffix if that is
// in use. Many clients leave IDs empty. Those have no prefix of their tenant, so they get a random one:
// TensorRT-LLM would take equal IDs on any two streams for the same request.
func (c *Calls) aliasLocked(id string) string {
	taken := func(id string) bool {
		_, failed := c.failed[id]
		return failed || slices.ContainsFunc(c.requests, func(t *streamRequest) bool { return t.id == id })
	}
	own := id
	for taken(id) {
		if own == "" {
			own = rand.Text()
		}
		c.aliases++
		id = own + "~" + strconv.Itoa(c.aliases)
	}
	return id
}
