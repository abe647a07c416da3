package gateway

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/peek"
)

const (
	errRevoked  = peek.BodyError("the API key or token of this stream has expired or was revoked; open a new stream")
	errNarrowed = peek.BodyError("the API key or token of this stream has lost its model, a region or its priority; open a new stream")
)

// authorizedStream is the client's side of a gRPC stream. Such a stream can carry new requests for hours,
// so it fails when data arrives after its key has lost a right with which the stream was opened.
type authorizedStream struct {
	io.ReadCloser
	gateway *Gateway
	request *requestState
	checked *accessPolicy               // the latest policy that allows the stream
	key     atomic.Pointer[keyring.Key] // as of that policy
}

func (s *authorizedStream) Read(p []byte) (int, error) {
	n, err := s.ReadCloser.Read(p)
	if n > 0 {
		if err := s.check(); err != nil {
			return 0, err
		}
	}
	return n, err
}

func (s *authorizedStream) check() (err error) {
	v, now := s.request, s.gateway.opts.Now()
	d, key := s.gateway.policy.Load(), s.key.Load()
	switch {
	case d.keys == nil:
		return nil
	case v.key == nil: // keys were not required yet
		return errRevoked
	case d == s.checked:
	case v.tokens == [2]string{}:
		key = d.named(v.key.ID, now).WithHash(v.key.Hash)
	default:
		key, err = d.checkEither(context.Background(), v.tokens[0], v.tokens[1], now)
	}
	if err != nil || key == nil || key.Expired(now) {
		return errRevoked
	}
	if d != s.checked && !s.keepsRights(d, key) {
		return errNarrowed
	}
	s.checked = d
	s.key.Store(key)
	return nil
}

// keepsRights reports whether the key allows all that the stream may do. That includes moving to any region that
// was allowed when it began.
func (s *authorizedStream) keepsRights(d *accessPolicy, key *keyring.Key) bool {
	v := s.request
	if key.Class < min(v.class, v.key.Class) || narrows(v.key.Regions, key.Regions) || narrows(v.key.Geographies, key.Geographies) {
		return false
	}
	table := s.gateway.namesUnder(d)
	rights := rightsOf(key, table)
	if s.gateway.checkAdapters(key, table, v.route, &v.fields) != nil {
		return false
	}
	if route := v.routing.route; route != nil { // the stream keeps its model if the route changes
		return route.Permits(rights.Via(route), v.route.model)
	}
	isRoutedByPeer := v.spilled.From != "" && rights.Reaches(v.route.model)
	return !narrows(v.key.Models, key.Models) || rights.Model(v.route.model) || isRoutedByPeer
}

// narrows reports whether a restriction excludes something that an earlier one allowed. An empty one allows all.
func narrows[T comparable](before, now []T) bool {
	excludes := len(before) == 0 || slices.ContainsFunc(before, func(item T) bool { return !slices.Contains(now, item) })
	return len(now) > 0 && excludes
}
