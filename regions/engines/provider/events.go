package provider

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/formats/sse"
)

// maxEvent bounds an event, which may hold a generated image.
const maxEvent = 16 << 20

// commentsWithheld is how long a new stream's keep-alive comments are dropped. Once the client has one, the request can no
// longer go elsewhere after an error.
const commentsWithheld = 10 * time.Second

// eventFilter is a provider's stream. It notes an error event in the claim, and replaces it by what a client may see.
type eventFilter struct {
	io.ReadCloser
	claim  *Claim
	events *sse.Splitter
	began  time.Time
	out    bytes.Buffer
	err    error
}

func (f *eventFilter) Read(p []byte) (int, error) {
	for f.out.Len() == 0 {
		switch event, err := f.events.Next(); {
		case err != nil:
			return 0, err
		case len(event) > 0:
			f.pass(event)
		case f.err == nil:
			var n int
			n, f.err = f.ReadCloser.Read(p)
			f.events.Feed(p[:n])
		case len(f.events.Rest()) > 0:
			f.pass(f.events.Rest())
			f.events = sse.NewSplitter(maxEvent)
		default:
			return 0, f.err
		}
	}
	return f.out.Read(p)
}

func (f *eventFilter) pass(event []byte) {
	if time.Since(f.began) < commentsWithheld && bytes.HasPrefix(event, []byte(":")) && sse.Parse(event).Silent {
		return
	}
	if bytes.Contains(event, []byte(`"error"`)) {
		if failed := f.claim.failureIn(http.StatusOK, sse.Parse(event).Data); failed != nil {
			f.claim.failure.Store(failed)
			public := failed.forClient()
			detail := map[string]any{"message": public.Text, "type": "server_error"}
			if public.Status != http.StatusBadGateway {
				detail = map[string]any{"message": public.Text, "type": "invalid_request_error", "code": public.Code, "param": public.Param}
			}
			data, _ := json.Marshal(map[string]any{"error": detail}) // strings always marshal
			event = sse.Append(nil, data)
		}
	}
	f.out.Write(event)
}
