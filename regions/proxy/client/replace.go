package client

import (
	"io"
	"net/http"

	"github.com/rhumb-lb/rhumb/internal/transport/spool"
)

// Replace gives r a new whole body with the content that write produces, as if [Read] had received it.
// The previous body is left as it is. The caller must release both.
func Replace(r *http.Request, l Limits, write func(io.Writer) error) (*Body, error) {
	b := &Body{stored: spool.Buffer{Threshold: l.Buffer, Sender: l.Sender}, took: UploadTime(r)}
	if err := write(&b.stored); err != nil {
		b.Release()
		return nil, err
	}
	b.length = b.stored.Size()
	r.Body = (*storedBody)(b)
	if r.ContentLength > 0 {
		r.ContentLength = b.length
	}
	return b, nil
}
