package connect

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/proxy"
	"github.com/rhumb-lb/rhumb/regions/proxy/resume"
)

const (
	termsPath = "/rhumb/terms"
	// termsLifetime is how long terms are used before they are fetched again. Regions enforce a change at once.
	termsLifetime = 30 * time.Second
	maxTermsSize  = 64 << 10
)

// credentialHeaders are the headers that may hold an API key.
var credentialHeaders = [...]string{"Authorization", "X-Api-Key"}

// terms is what must be known before a request is sent: a prompt must not travel to a region that its key may not
// use, and a request to Triton must ask for token counts from the start. The zero value restricts nothing.
type terms struct {
	only      []regions.ID
	residency regions.Residency
	route     proxy.Route
}

// termsKey is the hash of a credential and a model.
type termsKey [sha256.Size]byte

// termsFor returns the terms for a request's credential and model. If a region gives none, the request goes ahead, and
// gets that region's own error.
func (p *Proxy) termsFor(r *http.Request, t *trip) terms {
	if len(t.model) > maxModelName {
		return terms{}
	}
	credential := http.Header{}
	identity := []string{string(t.model)}
	for _, name := range credentialHeaders {
		if values := r.Header[name]; values != nil {
			credential[name] = values
			identity = append(append(identity, name), values...)
		}
	}
	lookup := *t
	found, _ := p.terms.get(r.Context(), sha256.Sum256([]byte(strings.Join(identity, "\n"))), func(ctx context.Context) (terms, time.Duration, error) {
		found, err := p.fetchTerms(ctx, &lookup, credential)
		if err != nil {
			return found, 0, err
		}
		return found, termsLifetime, nil
	})
	return found
}

// fetchTerms asks the best region that responds.
func (p *Proxy) fetchTerms(ctx context.Context, t *trip, credential http.Header) (terms, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*p.opts.RegionTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, termsPath+"?"+url.Values{"model": {string(t.model)}}.Encode(), http.NoBody)
	if err != nil {
		return terms{}, err
	}
	r.Header, t.hurried, t.asksTerms = credential, true, true
	w := &recording{header: http.Header{}}
	p.proxy.Relay(w, r, regions.Request{Aside: true, Replayable: true}, t)
	var response struct {
		Regions   []regions.ID      `json:"regions"`
		Geography regions.Residency `json:"geography"`
		Profile   string            `json:"profile"`
		NoReplay  bool              `json:"no_replay"`
		NoResume  bool              `json:"no_resume"`
	}
	switch {
	case w.status == http.StatusNotFound: // a region of an earlier release
		return terms{}, nil
	case ctx.Err() != nil:
		return terms{}, ctx.Err()
	case w.status != http.StatusOK:
		return terms{}, fmt.Errorf("status %d", w.status)
	}
	if err := json.Unmarshal(w.body.Bytes(), &response); err != nil {
		return terms{}, err
	}
	profile, _ := resume.NewProfile(response.Profile) // a newer release's profile counts as none
	return terms{response.Regions, response.Geography, proxy.Route{Profile: profile, NoReplay: response.NoReplay, NoResume: response.NoResume}}, nil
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
