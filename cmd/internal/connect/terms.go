package connect

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/internal/formats/shape"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

const (
	termsPath = "/rhumb/terms"
	// termsLifetime is how long terms are used. They are fetched again after half of it. Regions enforce a change at once.
	termsLifetime = 30 * time.Second
	maxTermsSize  = 64 << 10
)

// credentialHeaders are the headers that may hold an API key.
var credentialHeaders = [...]string{"Authorization", "X-Api-Key"}

// terms is what must be known before a request is sent: a prompt must not travel to a region that its key may not
// use, and a request to Triton must ask for token counts from the start. The zero value restricts nothing.
type terms struct {
	only      []core.RegionID
	residency core.Residency
	route     proxy.Route
}

func (t terms) allows(id core.RegionID) bool { return len(t.only) == 0 || slices.Contains(t.only, id) }

func (t terms) admits(r *region) bool { return t.allows(r.id) && r.within(t.residency) }

// termsKey is the hash of a credential and a model.
type termsKey [sha256.Size]byte

func credentialOf(r *http.Request) http.Header {
	credential := http.Header{}
	for _, name := range credentialHeaders {
		if values := r.Header[name]; values != nil {
			credential[name] = values
		}
	}
	return credential
}

// needsTerms reports whether the request has a prompt that its key may restrict.
func (t *trip) needsTerms() bool { return t.hasBody && len(t.credential) > 0 }

// currentTerms returns the terms for the request's credential and model. It fails only if the request needs them.
func (t *trip) currentTerms(ctx context.Context) (terms, error) {
	if !t.hasBody && len(t.credential) == 0 {
		return terms{}, nil
	}
	lookup := trip{proxy: t.proxy, model: t.model[:min(len(t.model), maxModelName)], credential: t.credential, route: t.route, asksTerms: true}
	if t.termsKey == (termsKey{}) {
		identity := []string{string(lookup.model)}
		for _, name := range credentialHeaders {
			identity = append(append(identity, name), t.credential[name]...)
		}
		t.termsKey = sha256.Sum256([]byte(strings.Join(identity, "\n")))
	}
	if t.needsTerms() {
		return t.proxy.terms.get(ctx, t.termsKey, termsLifetime, lookup.fetchTerms)
	}
	found, _ := t.proxy.terms.get(ctx, t.termsKey, anyAge, lookup.fetchTerms)
	return found, nil
}

// keyError is a region's refusal of a credential.
type keyError struct{ response shape.Error }

func (e keyError) Error() string { return e.response.Text }

func (e keyError) write(w http.ResponseWriter, r *http.Request, f core.Frontend) {
	w.Header().Set("WWW-Authenticate", "Bearer")
	e.response.WriteFor(w, f, r)
}

// fetchTerms asks one region after another, because a key may be known only where it is served.
func (t *trip) fetchTerms(ctx context.Context) (terms, time.Duration, error) {
	var failures error
	for _, id := range t.Regions() {
		found, err := t.askForTerms(ctx, id)
		if err == nil {
			return found, termsLifetime / 2, nil
		}
		failures = errors.Join(failures, err)
		t.hurried = true
	}
	return terms{}, 0, fmt.Errorf("no region says where this API key is served: %w", failures)
}

func (t *trip) askForTerms(ctx context.Context, id core.RegionID) (terms, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*t.proxy.opts.RegionTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, termsPath+"?"+url.Values{"model": {string(t.model)}}.Encode(), http.NoBody)
	if err != nil {
		return terms{}, err
	}
	r.Header = t.credential
	w := &recording{header: http.Header{}}
	t.proxy.proxy.Relay(w, r, &core.Query{Request: core.Request{NoSlot: true, Replayable: true, AllowedRegions: []core.RegionID{id}}}, t)
	var response struct {
		Regions   []core.RegionID `json:"regions"`
		Geography core.Residency  `json:"geography"`
		Profile   string          `json:"profile"`
		NoReplay  bool            `json:"no_replay"`
		NoResume  bool            `json:"no_resume"`
		Error     string          `json:"error"`
	}
	switch err := json.Unmarshal(w.body.Bytes(), &response); {
	case w.status == http.StatusUnauthorized, w.status == http.StatusForbidden:
		return terms{}, keyError{shape.Error{Status: w.status, Text: cmp.Or(response.Error, http.StatusText(w.status))}}
	case ctx.Err() != nil:
		return terms{}, fmt.Errorf("%s: %w", id, ctx.Err())
	case w.status != http.StatusOK, err != nil:
		return terms{}, fmt.Errorf("%s: %.300s", id, cmp.Or(response.Error, "no valid response"))
	}
	profile, _ := resume.NewProfile(response.Profile) // a newer release's profile counts as none
	return terms{response.Regions, response.Geography, proxy.Route{Profile: profile, NoReplay: response.NoReplay, NoResume: response.NoResume}}, nil
}

const errRebound = peek.BodyError("the regions of this stream's API key have changed; open a new stream")

// checkUnchanged returns an error unless the key still allows each region that it allowed when the request began.
func (t *trip) checkUnchanged(ctx context.Context) error {
	current, err := t.currentTerms(ctx)
	if current.residency == t.terms.residency && slices.Equal(current.only, t.terms.only) {
		return err
	}
	isLost := func(r *region) bool { return t.terms.admits(r) && r.within(t.bound) && !current.admits(r) }
	if err == nil && slices.ContainsFunc(t.proxy.known.all(), isLost) {
		return errRebound
	}
	return err
}

// boundStream is the application's side of a gRPC stream, which can carry new prompts to one region for hours.
type boundStream struct {
	io.ReadCloser
	check func() error
}

func (s *boundStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if n > 0 {
		if err := s.check(); err != nil {
			return 0, err
		}
	}
	return n, err
}

// recording is a ResponseWriter that keeps a small response.
type recording struct {
	header http.Header
	status int
	body   bytes.Buffer
}

func (w *recording) Header() http.Header { return w.header }

func (w *recording) WriteHeader(status int) { w.status = status }

func (w *recording) Write(p []byte) (int, error) {
	if w.body.Len()+len(p) > maxTermsSize {
		return 0, http.ErrContentLength
	}
	return w.body.Write(p)
}

// Flush lets a chunked response be copied.
func (w *recording) Flush() {}
