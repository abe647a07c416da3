package core

import (
	"crypto/sha256"
	"crypto/subtle"
	"strings"
)

// Bearer extracts the token from an Authorization header. The scheme is
// case-insensitive (RFC 9110 section 11.1). ok is false for other schemes.
func Bearer(authorization string) (token string, ok bool) {
	scheme, token, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(scheme, "Bearer") {
		return "", false
	}
	return strings.TrimSpace(token), true
}

// Token verifies a bearer token. It stores only the secret's hash.
type Token struct{ sum [sha256.Size]byte }

// NewToken returns a Token for secret, or nil if secret is empty.
func NewToken(secret string) *Token {
	if secret == "" {
		return nil
	}
	return &Token{sha256.Sum256([]byte(secret))}
}

// Shown reports whether an Authorization header carries the token. It compares
// hashes in constant time, so timing reveals nothing about the secret.
func (t *Token) Shown(authorization string) bool {
	presented, ok := Bearer(authorization)
	sum := sha256.Sum256([]byte(presented))
	return subtle.ConstantTimeCompare(sum[:], t.sum[:]) == 1 && ok
}
