package client

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net/http"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/transport/heads"
	"github.com/rhumb-lb/rhumb/internal/transport/rpc"
	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

// Inflate returns the gRPC messages of body uncompressed, and removes
// grpc-encoding from h. The limits apply to each compressed message. The result
// must be closed, which closes body.
func Inflate(h http.Header, body io.ReadCloser, l Limits) io.ReadCloser {
	encoding := heads.Get(h, rpc.EncodingHeader)
	if encoding == "" || encoding == "identity" {
		return body
	}
	h.Del(rpc.EncodingHeader)
	return &inflater{from: body, encoding: encoding, limits: l, message: http.NoBody}
}

type inflater struct {
	from     io.ReadCloser
	encoding string
	limits   Limits

	mu      sync.Mutex   // held while reading
	message io.Reader    // the rest of the current message
	stored  spool.Buffer // its content, if it was compressed
	err     error
}

func (f *inflater) Read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.err == nil {
		n, err := f.message.Read(p)
		switch {
		case !errors.Is(err, io.EOF):
			return n, err
		case n > 0:
			return n, nil
		}
		f.err = f.nextLocked()
	}
	return 0, f.err
}

// nextLocked starts the next message. A compressed one is stored, because its
// decompressed length must precede it.
func (f *inflater) nextLocked() error {
	f.stored.Close()
	f.stored = spool.Buffer{Threshold: f.limits.Buffer, Sender: f.limits.Sender}
	var prefix [5]byte // compression flag and length
	if _, err := io.ReadFull(f.from, prefix[:]); errors.Is(err, io.ErrUnexpectedEOF) {
		return peek.BodyError("the gRPC call ended in the middle of a message")
	} else if err != nil {
		return err
	}
	content := io.LimitReader(f.from, int64(binary.BigEndian.Uint32(prefix[1:])))
	if prefix[0] == 1 {
		n, err := decode(&f.stored, content, f.encoding, min(f.limits.Size, math.MaxUint32))
		if err != nil {
			return err
		}
		prefix[0], content = 0, f.stored.Reader()
		binary.BigEndian.PutUint32(prefix[1:], uint32(n))
	}
	f.message = io.MultiReader(bytes.NewReader(prefix[:]), content)
	return nil
}

func (f *inflater) Close() error {
	err := f.from.Close() // ends a pending read
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = ErrClosed
	f.stored.Close()
	return err
}
