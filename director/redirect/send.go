package redirect

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/ticket"
)

// Many clients upload the whole body before they read the response. Closing the
// connection on them causes a reset that discards the response, so the unread
// body is drained, within these bounds.
const (
	// Each lingerStep bytes must arrive within lingerWait.
	lingerStep = 16 << 10
	lingerWait = 5 * time.Second
	// lingerBytes is the most bytes drained from one body. It is ten times a gateway's default body limit.
	lingerBytes = 1 << 30
	// lingerTime is the longest time spent draining one body. It is short enough that the ticket (the encrypted API
	// key) in the redirect URL is still valid when the client follows the redirect.
	lingerTime = ticket.Lifetime - 5*time.Second
)

// keepAliveBytes is the largest body after which the connection is reused. Above
// it, "Connection: close" lets clients that read early abandon the upload.
const keepAliveBytes = 256 << 10

// writeWait bounds writing a response. The server's own write timeout may have
// passed while the body was searched for the model.
const writeWait = 15 * time.Second

// bufferedResponse collects a status and body so that [send] can write them.
// Headers go to the underlying writer.
type bufferedResponse struct {
	http.ResponseWriter
	status int
	body   bytes.Buffer
}

// WriteHeader records the status.
func (b *bufferedResponse) WriteHeader(status int) { b.status = status }

// Write appends to the body.
func (b *bufferedResponse) Write(p []byte) (int, error) { return b.body.Write(p) }

// send responds at once, even if the request body has not arrived. By default
// net/http would first wait for up to 256 KiB of it.
//
// Full duplex mode disables that wait, and makes the handler responsible for the rest of the body:
// if net/http reaches the end of the body after the handler returns, the next read of the connection
// panics. So send reads the body to the end or closes the connection.
//
// Over HTTP/2 an early response resets the stream, which curl and httpx report as an error. Draining
// afterwards would stall clients that abandon the upload and wait for the stream to end, so over
// HTTP/2 a body of known length is drained first.
func send(w http.ResponseWriter, r *http.Request, status int, body []byte) {
	control := http.NewResponseController(w)
	if r.ProtoMajor == 2 && r.ContentLength > 0 && r.Header.Get("Expect") == "" && status != http.StatusRequestTimeout {
		_ = control.SetWriteDeadline(time.Time{}) // an expired write deadline would also reset the stream
		drain(control, r.Body)
	}
	ahead := r.ProtoMajor == 1 && r.Body != nil && r.Body != http.NoBody && control.EnableFullDuplex() == nil
	closing := status == http.StatusRequestTimeout || r.ContentLength < 0 || r.ContentLength > keepAliveBytes || r.Header.Get("Expect") != ""
	if ahead && closing {
		w.Header().Set("Connection", "close")
	}
	_ = control.SetWriteDeadline(time.Now().Add(writeWait))
	// Content-Length lets the client see a complete response before the handler returns.
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	w.WriteHeader(status)
	_, _ = w.Write(body)                               // an error means that the client is gone
	if !ahead || status == http.StatusRequestTimeout { // do not wait again for a body that has timed out
		return
	}
	_ = control.Flush()
	if !drain(control, r.Body) {
		panic(http.ErrAbortHandler) // closes the connection silently; the response is already sent
	}
}

// drain discards body and reports whether it ended within the linger bounds.
func drain(control *http.ResponseController, body io.Reader) bool {
	end := time.Now().Add(lingerTime)
	for range lingerBytes / lingerStep {
		_ = control.SetReadDeadline(time.Now().Add(min(lingerWait, time.Until(end))))
		if _, err := io.CopyN(io.Discard, body, lingerStep); err != nil {
			return errors.Is(err, io.EOF)
		}
	}
	return false
}
