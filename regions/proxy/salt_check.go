package proxy

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/formats/rewrite"
	"github.com/rhumb-lb/rhumb/internal/transport/http1"
	"github.com/rhumb-lb/rhumb/regions/caches/saltcheck"
	"github.com/rhumb-lb/rhumb/regions/engines/engine"
	"github.com/rhumb-lb/rhumb/regions/placement/retry"
	"github.com/rhumb-lb/rhumb/regions/tenants/meter"
)

// This file decides whether a response's cache hits are the tenant's own. They are only if the pod got the tenant's salt, and has
// been measured to obey salts. The first hit starts that measurement, so a pod that reports none is never measured.

// ownCacheHeader tells the region that spilled a request over that the response shows only the tenant's own cache hits.
const ownCacheHeader = "Rhumb-Own-Cache"

const (
	// maxCheckWait is how long after a measurement's start responses wait for it. Later ones have their hits hidden.
	maxCheckWait = 2 * time.Second
	// checkTimeout allows for a pod with a long queue.
	checkTimeout = 2 * time.Minute
	// routerStrangers is the number of other salts with which a router is measured.
	routerStrangers = 8
	// maxCheckResponse bounds the bytes that are read of a response with one token.
	maxCheckResponse = 1 << 20
)

// HasOwnHits implements [meter.Cache].
func (x *exchange) HasOwnHits(isHit bool) bool {
	if s := x.stream; s != nil && s.head != nil && s.head != x.current && !s.head.hasOwnHits(false) {
		return false // a resumed stream may repeat the counts of its first pod
	}
	return x.current.hasOwnHits(isHit)
}

func (a *attempt) hasOwnHits(isHit bool) bool {
	if pod, ok := a.handler.(*podAttempt); ok {
		return pod.obeysSalt(isHit)
	}
	return a.kind == retry.Peer && a.metering.isFiltered
}

// obeysSalt reports whether the pod is known to keep the request's prompt apart from other tenants'. If measures is set, it starts
// any measurement that is due, and may wait for it.
func (a *podAttempt) obeysSalt(measures bool) bool {
	api, ok := saltcheck.APIOf(a.x.in.URL.Path)
	if !ok || a.salting == notSalted {
		return false
	}
	p := a.x.proxy
	check := &a.saltChecks[api]
	if measures {
		isDue, awaited := check.Begin(p.opts.Now())
		if isDue {
			go a.newSaltProbe(api).run(check)
		}
		if awaited != nil {
			select {
			case <-awaited.Done:
			case <-time.After(maxCheckWait - p.opts.Now().Sub(awaited.Began)):
			}
		}
	}
	return check.Verdict(p.opts.Now()) == saltcheck.Obeyed
}

// saltProbe sends the requests of a measurement. They take no slot, and count in no bill and in no judgment of the pod.
type saltProbe struct {
	proxy     *Proxy
	backendID core.BackendID
	api       saltcheck.API
	url       url.URL
	model     string // as the pod names it
	rank      string // the value of engine.RankHeader, since each rank has a cache of its own
	header    string // see [engine.Engine.SaltHeader]
	strangers int
}

func (a *podAttempt) newSaltProbe(api saltcheck.API) *saltProbe {
	s := &saltProbe{proxy: a.x.proxy, backendID: a.backendID, api: api, model: string(a.backendID.Model), header: a.saltHeader, strangers: 1}
	s.url.Scheme, s.url.Host = a.place.Address(core.OpenAI)
	s.url.Path = api.Path()
	s.rank = a.rank
	if pod := a.place.Pod.Pod(); pod.ServeAs == a.backendID.Model {
		s.model = string(pod.OwnName)
	}
	if a.router != nil {
		s.strangers = routerStrangers
	}
	return s
}

func (s *saltProbe) run(check *saltcheck.Check) {
	p := s.proxy
	ctx, cancel := context.WithTimeout(p.dismissed, checkTimeout)
	defer cancel()
	verdict := saltcheck.Measure(s.api, s.model, s.strangers, func(body []byte, salt string) (usage.Tokens, bool) { return s.send(ctx, body, salt) })
	check.End(p.opts.Now(), verdict)
	at := []any{"model", s.backendID.Model, "pod", s.backendID.Pod, "path", s.api.Path()}
	if verdict == saltcheck.Ignored {
		p.log.Warn("a pod ignores the cache salt, so tenants share its prefix cache, and its responses show no cached tokens", at...)
	} else if verdict == saltcheck.Unknown && ctx.Err() == nil {
		p.log.Info("could not measure whether a pod obeys the cache salt, which decides whether its responses show cached tokens", at...)
	}
}

func (s *saltProbe) send(ctx context.Context, body []byte, salt string) (usage.Tokens, bool) {
	out := &http.Request{Method: http.MethodPost, Host: s.url.Host, URL: new(s.url), Header: http.Header{"Content-Type": {"application/json"}}}
	out.Body, out.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	if s.header != "" {
		out.Header.Set(s.header, salt)
	} else {
		out.Body = rewrite.WithFirstMember(out.Body, engine.SaltField, salt)
		out.ContentLength += rewrite.MemberSize(engine.SaltField, salt)
	}
	if s.rank != "" {
		out.Header[engine.RankHeader] = []string{s.rank}
	}
	s.proxy.opts.Prepare(out)
	res, err := s.proxy.links.Pods().Do(ctx, out, http1.Options{Fresh: true, Trace: noTrace{}})
	if err != nil {
		return usage.Tokens{}, false
	}
	defer res.Body.Close()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxCheckResponse))
	var counts meter.Meter
	counts.Document(text)
	return counts.Reported(), err == nil && res.StatusCode == http.StatusOK
}

type noTrace struct{}

func (noTrace) GotConn(net.Conn, bool)  {}
func (noTrace) WroteRequest(error)      {}
func (noTrace) GotFirstByte()           {}
func (noTrace) Got1xx(int, http.Header) {}
