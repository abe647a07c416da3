package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/regions/gateway/issuer"
)

// check returns the key for an API key or a JSON Web Token. It requires policy.keys to be set. An expired API key
// is returned along with the error, so that the refusal can be logged under its ID.
func (policy *accessPolicy) check(ctx context.Context, token string, now time.Time) (*keyring.Key, error) {
	if !policy.tokens.Handles(token) {
		key, ok := policy.keys.Check(token)
		switch {
		case !ok:
			return nil, errInvalidKey
		case key.Disabled:
			return key, unauthenticated("the API key " + key.ID + " is disabled; an operator can enable it again")
		case key.Expired(now) && !policy.keys.Named(key.ID).Expired(now):
			return key, unauthenticated("this token expired when the API key " + key.ID + " was rotated; use its new token")
		case key.Expired(now):
			return key, unauthenticated("the API key " + key.ID + " expired at " + key.Expires.UTC().Format(time.RFC3339))
		}
		return key, nil
	}
	key, err := policy.tokens.Check(ctx, token, now)
	switch {
	case err == nil:
		return key, nil
	case errors.Is(err, issuer.ErrNoGrant):
		return nil, &refusal{status: http.StatusForbidden, text: err.Error()}
	case errors.Is(err, issuer.ErrUnavailable):
		return nil, &refusal{status: http.StatusServiceUnavailable, text: err.Error(), reason: "issuer-unavailable", retry: 10}
	default:
		return nil, unauthenticated(err.Error())
	}
}

// checkEither is like check for a request's two credentials, each of which may be empty. One of them may be meant for
// another service: some coding agents send the user's own provider key beside the gateway's. If both are valid,
// it is not clear whose limits apply, so the request is refused.
func (policy *accessPolicy) checkEither(ctx context.Context, first, second string, now time.Time) (*keyring.Key, error) {
	if first == "" || second == "" || first == second {
		return policy.check(ctx, cmp.Or(first, second), now)
	}
	key, err := policy.check(ctx, first, now)
	other, otherErr := policy.check(ctx, second, now)
	switch {
	case err == nil && otherErr == nil:
		return nil, errTwoKeys
	case err == nil:
		return key, nil
	case otherErr == nil, errors.Is(err, errInvalidKey): // the other error may say more
		return other, otherErr
	default:
		return key, err
	}
}

// named returns the key for an ID that was authenticated earlier or by another region. It returns nil if
// the policy does not accept that key or its issuer. It requires policy.keys to be set.
func (policy *accessPolicy) named(id string, now time.Time) *keyring.Key {
	if key := policy.keys.Named(id); key != nil && !key.Expired(now) {
		return key
	}
	return policy.tokens.Named(id)
}
