package proxy

import (
	"io"
	"net/url"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
)

// This file gives a request the name that its pod has for the model; see [core.Pod.ServeAs]. The name is set for each
// attempt, because a model's pods may differ in it.

// ownName returns the destination's name for the request's model, or "" if the request already has it.
func (a *podAttempt) ownName() string {
	if a.x.req.Adapter != "" {
		return ""
	}
	if pod := a.place.Pod.Pod(); pod.ServeAs == a.x.req.Model && pod.OwnName != pod.ServeAs {
		return string(pod.OwnName)
	}
	return ""
}

// renameInPath replaces the model in a KServe path, which may follow the pod's prefix.
func (a *podAttempt) renameInPath(u *url.URL) {
	const models = "/v2/models/"
	if own := a.ownName(); own != "" {
		if rest, ok := strings.CutPrefix(a.x.path, models+string(a.x.req.Model)); ok {
			u.Path = strings.TrimSuffix(u.Path, a.x.path) + models + own + rest
			u.RawPath = ""
		}
	}
}

// withOwnName returns the body to send to the destination.
func (a *podAttempt) withOwnName(body answer.Payload) answer.Payload {
	own := a.ownName()
	if own == "" || a.x.req.Frontend == core.HTTP || body.Length() == 0 {
		return body
	}
	renamed := &renamedPayload{Payload: body}
	switch boundary := peek.Boundary(a.x.in.Header.Get("Content-Type")); {
	case a.x.req.Frontend == core.GRPC:
		renamed.rename = func(r io.Reader) io.Reader { return rewrite.MessagesFor(r, own) }
	case boundary != "":
		renamed.rename = func(r io.Reader) io.Reader { return rewrite.FormReader(r, boundary, own) }
	default:
		edit := rewrite.Edit{Key: "model", Replace: func(string) string { return own }}
		renamed.rename = func(r io.Reader) io.Reader { return rewrite.JSONReader(r, edit) }
	}
	if body.Length() < 0 {
		return renamed
	}
	trial := renamed.Open(func() {})
	defer func() { _ = trial.Close() }()
	length, err := io.Copy(io.Discard, trial)
	if err != nil {
		return body // the pod refuses a malformed form, whereas a failed upload would count against the pod
	}
	renamed.growth = length - body.Length()
	return renamed
}

// renamedPayload is a body whose model is replaced while it is sent.
type renamedPayload struct {
	answer.Payload
	rename func(io.Reader) io.Reader
	growth int64 // in bytes; 0 if the length is unknown
}

func (p *renamedPayload) Length() int64 { return p.Payload.Length() + p.growth }

func (p *renamedPayload) Open(onProgress func()) io.ReadCloser {
	body := p.Payload.Open(onProgress)
	return struct {
		io.Reader
		io.Closer
	}{p.rename(body), body}
}
