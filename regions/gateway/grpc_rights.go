package gateway

import (
	"context"
	"io"
	"slices"
	"sync/atomic"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/formats/peek"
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
	inbound := s.request
	now := s.gateway.opts.Now()
	policy := s.gateway.policy.Load()
	key := s.key.Load()
	switch {
	case policy.keys == nil:
		return nil
	case inbound.key == nil: // keys were not required yet
		return errRevoked
	case policy == s.checked:
	case inbound.tokens == [2]string{}:
		key = policy.named(inbound.key.ID, now).WithHash(inbound.key.Hash)
	default:
		key, err = policy.checkEither(context.Background(), inbound.tokens[0], inbound.tokens[1], now)
	}
	if err != nil || key == nil || key.Expired(now) {
		return errRevoked
	}
	if policy != s.checked && !s.keepsRights(policy, key) {
		return errNarrowed
	}
	s.checked = policy
	s.key.Store(key)
	return nil
}

// keepsRights reports whether the key allows all that the stream may do. That includes moving to any region that
// was allowed when it began.
func (s *authorizedStream) keepsRights(policy *accessPolicy, key *keyring.Key) bool {
	inbound := s.request
	if key.Class < min(inbound.class, inbound.key.Class) || narrows(inbound.key.Regions, key.Regions) || narrows(inbound.key.Geographies, key.Geographies) {
		return false
	}
	table := s.gateway.namesUnder(policy)
	rights := rightsOf(key, table)
	if s.gateway.checkAdapters(key, table, inbound.route, &inbound.fields) != nil {
		return false
	}
	if route := inbound.routing.route; route != nil { // the stream keeps its model if the route changes
		return route.Permits(rights.Via(route), inbound.route.model)
	}
	isRoutedByPeer := inbound.isSpilledIn() && rights.Reaches(inbound.route.model)
	return !narrows(inbound.key.Models, key.Models) || rights.Model(inbound.route.model) || isRoutedByPeer
}

// narrows reports whether a restriction excludes something that an earlier one allowed. An empty one allows all.
func narrows[T comparable](before, now []T) bool {
	excludes := len(before) == 0 || slices.ContainsFunc(before, func(item T) bool { return !slices.Contains(now, item) })
	return len(now) > 0 && excludes
}
