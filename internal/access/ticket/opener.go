package ticket

import (
	"bytes"
	"crypto/hpke"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// maxSkew is how far a director's clock may be ahead of an agent's.
const maxSkew = 30 * time.Second

// These errors are shown to clients.
var (
	errInvalid = errors.New("the ticket is damaged or was issued for another region, method or path")
	errExpired = errors.New("the ticket has expired, or the clocks of the director and the agent differ")
	errEarly   = errors.New("the ticket was issued before this agent started")
	errUsed    = errors.New("the ticket has already been used")
	errFull    = errors.New("this API key has used too many tickets in the last minute")
)

// An Opener opens the tickets that reach one agent, each at most once. It is safe
// for concurrent use.
type Opener struct {
	keyID func(token string) (string, bool)

	mu     sync.Mutex
	secret []byte
	keys   []hpke.PrivateKey // current, then previous; replaced, never modified
	used   replayCache
}

// NewOpener returns an Opener that rejects tickets issued before start, because an earlier process
// may already have accepted them. keyID returns the ID of an API key and reports whether the key is
// valid.
func NewOpener(start time.Time, keyID func(token string) (id string, ok bool)) *Opener {
	return &Opener{keyID: keyID, used: replayCache{notBefore: start.UnixMilli(), limit: maxUsed, reserve: reservePerKey}}
}

// SetSecret derives the Opener's key pair from secret and returns the public key. Tickets for the
// previous secret can still be opened. Setting the current secret again has no effect.
func (o *Opener) SetSecret(secret []byte) ([]byte, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.keys == nil || !bytes.Equal(secret, o.secret) {
		key, err := kem.DeriveKeyPair(secret)
		if err != nil {
			return nil, fmt.Errorf("derive ticket key: %w", err)
		}
		o.secret, o.keys = bytes.Clone(secret), append([]hpke.PrivateKey{key}, o.keys[:min(1, len(o.keys))]...)
	}
	return o.keys[0].PublicKey().Bytes(), nil
}

// Open returns the API key in a ticket, which the caller must check. Only tickets
// with a valid key are recorded as used, so clients without one take no memory.
// Errors contain no part of the ticket.
func (o *Opener) Open(ticket string, scope Scope, now time.Time) (token string, err error) {
	ticket, long, isLong := strings.Cut(ticket, "~")
	plain := o.decrypt(ticket, scope)
	if len(plain) < headerSize {
		return "", errInvalid
	}
	issued, token := int64(binary.BigEndian.Uint64(plain[idSize:])), string(plain[headerSize:])
	if isLong {
		if token = decryptLong(plain[headerSize:], long); token == "" {
			return "", errInvalid
		}
	}
	oldest := now.Add(-Lifetime).UnixMilli()
	if issued < oldest || issued > now.Add(maxSkew).UnixMilli() {
		return "", errExpired
	}
	if key, ok := o.keyID(token); ok {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.used.expire(oldest)
		if err := o.used.add([idSize]byte(plain), key, issued); err != nil {
			return "", err
		}
	}
	return token, nil
}

// decrypt returns the plaintext of this agent's part of a ticket, or nil. It
// attempts at most one decryption, whatever the ticket contains.
func (o *Opener) decrypt(ticket string, scope Scope) []byte {
	o.mu.Lock()
	keys := o.keys
	o.mu.Unlock()
	for _, part := range strings.SplitN(ticket, ".", maxRecipients) {
		raw, err := encoding.DecodeString(part)
		if err != nil {
			return nil
		}
		for _, key := range keys {
			if sealed, ok := bytes.CutPrefix(raw, key.PublicKey().Bytes()[:hintSize]); ok {
				plain, _ := hpke.Open(key, kdf, aead, scope.info(), sealed) // nil on error
				return plain
			}
		}
	}
	return nil
}

// decryptLong returns the JSON Web Token that follows a ticket's parts, or "" if it is damaged.
func decryptLong(key []byte, text string) string {
	sealed, err := encoding.DecodeString(text)
	if err != nil || len(key) != longKeySize {
		return ""
	}
	token, _ := longCipher(key).Open(nil, nil, sealed, nil) // nil on error
	return string(token)
}
