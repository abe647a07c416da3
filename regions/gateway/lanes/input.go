package lanes

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
)

const (
	// prefixSize is the length of a gRPC message's compression flag and size.
	prefixSize = 5
	// headSize is enough for that, and for the longest model name.
	headSize = 512
)

// Divert returns the messages that name the given model, which is the first lane's, and gives the others to lanes of
// their own. messages is uncompressed, and begins with so many remaining bytes of the first message. If s is nil, Divert
// returns messages.
//
// Only a name in a message's first field is seen, which is where protobuf libraries put it. Any other message stays with the
// first model, so every lane must still check the names that it gets.
func (s *Stream) Divert(messages io.ReadCloser, model string, remaining int64) io.ReadCloser {
	if s == nil {
		return messages
	}
	s.source, s.first.model = messages, model
	return &firstInput{stream: s, from: bufio.NewReaderSize(messages, headSize), left: remaining}
}

// firstInput is the request body of the first lane.
type firstInput struct {
	stream *Stream
	from   *bufio.Reader // nil once the stream is split
	left   int64         // of the current message
	err    error         // follows the current message
}

func (f *firstInput) Read(p []byte) (int, error) {
	s := f.stream
	if f.from != nil && f.left == 0 && f.err == nil {
		var model string
		if model, f.left, f.err = s.peek(f.from); model != s.first.model || f.err == nil && s.first.isStale() {
			s.split(f.from)
			f.from = nil
		}
	}
	switch {
	case f.from == nil:
		return s.first.input.Read(p)
	case f.left == 0:
		return 0, f.err
	}
	n, err := f.from.Read(p[:min(int64(len(p)), f.left)])
	f.left -= int64(n)
	return n, err
}

func (f *firstInput) Close() error {
	s := f.stream
	if _ = s.first.input.Close(); s.isSplit() {
		return nil
	}
	return s.source.Close()
}

// peek returns the model and the whole size of the next message. With an error, size is that of the bytes before it.
func (s *Stream) peek(from *bufio.Reader) (model string, size int64, err error) {
	head, err := from.Peek(prefixSize)
	if err == nil {
		size = prefixSize + int64(binary.BigEndian.Uint32(head[1:]))
		head, err = from.Peek(int(min(size, headSize)))
	}
	if err != nil {
		return s.first.model, int64(len(head)), err
	}
	if number, kind, n := protowire.ConsumeTag(head[prefixSize:]); number == 1 && kind == protowire.BytesType && head[0] == 0 {
		if name, _ := protowire.ConsumeBytes(head[prefixSize+n:]); len(name) > 0 {
			return string(name), size, nil
		}
	}
	return s.first.model, size, nil
}

// split leaves the reading to a new goroutine, so that it does not depend on the first lane.
func (s *Stream) split(from *bufio.Reader) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.result != nil {
		return
	}
	s.lanes = map[string]*lane{s.first.model: s.first}
	s.reading.Go(func() {
		err := s.distribute(from)
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, l := range s.lanes {
			l.input.end(err)
		}
	})
}

// distribute gives each message to its lane, and returns the error that ends their input.
func (s *Stream) distribute(from *bufio.Reader) error {
	buffer := make([]byte, 32<<10)
	for {
		model, size, readErr := s.peek(from)
		if size == 0 {
			return readErr
		}
		l := s.beginMessage(model)
		if l == nil {
			return io.EOF
		}
		_, err := io.CopyBuffer(l.input, io.LimitReader(from, size), buffer)
		switch goesOn := s.endMessage(); {
		case !goesOn, errors.Is(err, io.ErrClosedPipe):
			return io.EOF
		case err != nil:
			return err
		case readErr != nil:
			return readErr
		}
	}
}

// beginMessage returns the lane for a model's next message, or nil if the stream takes no more.
func (s *Stream) beginMessage(model string) *lane {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.lanes[model]; l != nil && s.result == nil && s.replaced < maxLanes && l.isStale() {
		l.isReplaced = true
		s.replaced++
		l.input.end(io.EOF)
		delete(s.lanes, model)
	}
	switch {
	case s.result != nil:
	case s.lanes[model] != nil:
		s.filling = s.lanes[model]
	case len(s.lanes) < maxLanes:
		s.filling = s.openLocked(model)
	default:
		refused := s.newLane()
		rpc.Refuse(refused, rpc.ResourceExhausted, fmt.Sprintf("a gRPC stream may use at most %d models; open another stream", maxLanes))
		s.stopLocked(refused)
	}
	return s.filling
}

// endMessage reports whether the stream takes another message.
func (s *Stream) endMessage() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.filling = nil
	return s.result == nil
}
