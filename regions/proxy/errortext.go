package proxy

import (
	"bytes"
	"errors"
	"net/http"
	"strings"
	"unicode"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/regions/proxy/answer"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

// This file keeps the start of an engine's error for operators. The text may quote the request, so it must stay out of
// logs, traces and the usage file.

// maxErrorText is the most bytes of an error in a request's record.
const maxErrorText = 256

// keepError adds a part of an error response or event to the attempt.
func (a *attempt) keepError(p []byte) {
	a.errorStart = append(a.errorStart, p[:min(len(p), maxBusy-len(a.errorStart))]...)
}

// keepFirstError keeps an error from within a stream, unless the attempt has one. podErr may be nil.
func (a *attempt) keepFirstError(podErr *resume.PodError) {
	if podErr != nil && len(a.errorStart) == 0 {
		a.keepError([]byte(podErr.Text))
	}
}

// keepStreamError finds the error that h counts. read is the input from which h resulted.
func (a *attempt) keepStreamError(h *answer.Heard, read []byte) {
	cut, _ := errors.AsType[*resume.PodError](h.Cut)
	a.keepFirstError(cut)
	if a.x.duplex() {
		for _, podErr := range new(answer.Told).Hear(h.Out) {
			a.keepFirstError(podErr)
		}
		return
	}
	for _, events := range [...][]byte{h.Out, read} { // a response that is being assembled has no output yet
		for queue := range bytes.Lines(events) {
			a.keepFirstError(resume.ParsePodError(bytes.TrimSpace(bytes.TrimPrefix(queue, []byte("data:")))))
		}
	}
}

// errorText returns the start of the engine's error, or "".
func (a *attempt) errorText() string {
	mayQuoteCredential := a.status == http.StatusUnauthorized || a.status == http.StatusForbidden
	switch isError := a.status >= http.StatusBadRequest; {
	case mayQuoteCredential, a.res == nil:
		return ""
	case isError && a.x.req.Frontend == core.GRPC && statusMessage(a.trailers()) != "":
		return errorLine([]byte(statusMessage(a.trailers())))
	case len(a.errorStart) == 0, a.res.Header.Get("Content-Encoding") != "":
		return ""
	default:
		return errorLine(a.errorStart)
	}
}

// errorLine returns the message in an error's body, or else the body, as one short line that is safe to print.
func errorLine(body []byte) string {
	const ellipsis = "..."
	text := string(body)
	if podErr := resume.ParsePodError(body); podErr != nil {
		text = podErr.Text
	}
	words := strings.FieldsFunc(strings.ToValidUTF8(text, " "), func(r rune) bool { return r == ' ' || !unicode.IsPrint(r) })
	text = strings.Join(words, " ")
	if len(text) > maxErrorText {
		return strings.ToValidUTF8(text[:maxErrorText-len(ellipsis)], "") + ellipsis
	}
	return strings.Clone(text)
}
