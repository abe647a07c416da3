package redirect

import (
	"errors"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// modelHeader names the model if the path and host do not.
const modelHeader = "Rhumb-Model"

const (
	// While a body is searched for the model, each peekStep bytes must arrive within peekWait.
	peekWait = 10 * time.Second
	peekStep = 64 << 10

	// peekLimit is how many bytes of a body are searched for the model. A director does not know the
	// agents' limits.body setting, so this is ten times that setting's default. The body is not
	// stored.
	peekLimit = 1 << 30
)

// inflateRate bounds the bytes per second that the process decompresses beyond
// the first peekStep of each body. Clients are not authenticated here, and 100 kB
// of gzip can expand to 100 MB.
var inflateRate = rate.NewLimiter(32<<20, 32<<20)

// model returns the requested model and the named_by metric label. It fails only if the body cannot be read.
func (h *Handler) model(w http.ResponseWriter, r *http.Request, t target) (core.ModelName, string, error) {
	if name := t.model(); name != "" {
		return core.ModelName(name), byPath, nil
	}
	if name, namedBy := h.headModel(r); namedBy != byNothing || !mayName(r) {
		return name, namedBy, nil
	}
	body := &timedBody{from: io.LimitReader(r.Body, peekLimit), ctl: http.NewResponseController(w)}
	name := peekModel(r, body)
	if name == "" {
		return core.Apex, byNothing, body.err
	}
	return core.ModelName(name), byBody, nil
}

// headModel returns the model named by the host or else by modelHeader, and the named_by metric label.
func (h *Handler) headModel(r *http.Request) (core.ModelName, string) {
	if name, ok := h.hostModel(r.Host); ok {
		return name, byHost
	}
	if name := strings.TrimSpace(r.Header.Get(modelHeader)); name != "" {
		return core.ModelName(name), byHeader
	}
	return core.Apex, byNothing
}

// hostModel returns the model served under the host's label.
func (h *Handler) hostModel(host string) (core.ModelName, bool) {
	label := h.label(host)
	if h.opts.Labels == nil || label == "" || label == apex {
		return "", false
	}
	model, ok := h.opts.Labels(label)
	if !ok && core.ReservedLabel(label) == "" {
		return core.ModelName(label), true // the name does not exist in DNS either, so treat it as an unknown model
	}
	return model, ok && model != core.Apex
}

// apex is the label of the zone itself.
const apex = "@"

// label returns host's name relative to the zone, or "" for other hosts. A name of several labels counts only if
// it is routed, since most such names, like those of regions, select no model.
func (h *Handler) label(host string) string {
	host = core.HostName(host)
	if h.opts.CNAMEs != nil {
		if label, ok := h.opts.CNAMEs(host); ok {
			return label
		}
	}
	if host == h.zone {
		return apex
	}
	label, ok := strings.CutSuffix(host, "."+h.zone)
	if ok && strings.Contains(label, ".") {
		if ok = h.opts.Labels != nil; ok {
			_, ok = h.opts.Labels(label)
		}
	}
	if !ok {
		return ""
	}
	return label
}

// mayName reports whether the body could name the model: a POST of JSON, a multipart form, or curl's default
// content type.
func mayName(r *http.Request) bool {
	if r.Method != http.MethodPost || r.Body == nil || r.ContentLength == 0 {
		return false
	}
	kind := r.Header.Get("Content-Type")
	if kind == "" || peek.Boundary(kind) != "" {
		return true
	}
	media, _, err := mime.ParseMediaType(kind)
	return err == nil && (media == "application/json" || media == "application/x-www-form-urlencoded" || strings.HasSuffix(media, "+json"))
}

// peekModel returns the model that a body names, or "". The gateway reports what
// is wrong with a malformed body.
func peekModel(r *http.Request, body io.Reader) string {
	plain, err := peek.Decode(body, r.Header.Get("Content-Encoding"))
	if err != nil {
		return ""
	}
	if plain != body {
		plain = io.MultiReader(io.LimitReader(plain, peekStep), &pacedReader{io.LimitReader(plain, peekLimit), r})
	}
	if boundary := peek.Boundary(r.Header.Get("Content-Type")); boundary != "" {
		form, _ := peek.ReadForm(plain, boundary)
		return form.Model
	}
	var o peek.Object
	buf := make([]byte, 4<<10)
	for o.Model == "" && !o.Enough() {
		n, err := plain.Read(buf)
		if _, bad := o.Write(buf[:n]); bad != nil || err != nil {
			break
		}
	}
	return o.Model
}

// timedBody reads under a rolling deadline and keeps the connection's error.
type timedBody struct {
	from io.Reader
	ctl  *http.ResponseController
	due  int // bytes until the deadline is extended
	err  error
}

func (b *timedBody) Read(p []byte) (int, error) {
	if b.due <= 0 {
		b.due = peekStep
		// If the writer has no deadlines, those of the server apply.
		_ = b.ctl.SetReadDeadline(time.Now().Add(peekWait))
		_ = b.ctl.SetWriteDeadline(time.Now().Add(2 * peekWait))
	}
	n, err := b.from.Read(p)
	b.due -= n
	if !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		b.err = err
	}
	return n, err
}

// pacedReader reads at inflateRate until its request is canceled.
type pacedReader struct {
	from    io.Reader
	request *http.Request
}

func (r *pacedReader) Read(p []byte) (int, error) {
	n, err := r.from.Read(p)
	if err == nil {
		err = inflateRate.WaitN(r.request.Context(), n)
	}
	return n, err
}
