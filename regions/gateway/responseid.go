package gateway

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// This file binds the ID of a stored response to the caller that created it and to the model
// that holds it. Both are encrypted into the ID that the client sees, so any agent with the same secret
// can check an ID without shared state.
//
// The engine's ID is encrypted rather than only signed, because some engines let a client choose the
// ID of a new response. A client that knew another's engine ID could have it signed for itself.

// sealedIDPrefix starts every sealed ID. It begins like OpenAI's IDs, which some clients check for.
const sealedIDPrefix = "resp_r1"

// modelHint is a short hash of the name of the model that holds a response.
type modelHint uint32

const modelHintSize = 4

// modelHintOf returns a model's hint.
func modelHintOf(model core.ModelName) modelHint {
	return modelHint(xxhash.Sum64String(string(model)))
}

// idSealer converts between the IDs of engines and those that clients see. It is safe for concurrent use.
type idSealer struct {
	aead     cipher.AEAD
	nonceKey []byte
}

// newIDSealer returns an idSealer whose keys are derived from secret.
func newIDSealer(secret [32]byte) *idSealer {
	block, _ := aes.NewCipher(hmacOf(secret[:], "encrypt")) // fails only for a wrong key size
	aead, _ := cipher.NewGCM(block)                         // fails only for a wrong block size
	return &idSealer{aead: aead, nonceKey: hmacOf(secret[:], "nonce")}
}

func hmacOf(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	_, _ = h.Write([]byte(text)) // never fails
	return h.Sum(nil)
}

// Seal returns the client's ID for an engine's ID. The nonce is derived from the arguments, so every
// event and every later lookup of a response shows the same ID.
func (s *idSealer) Seal(owner, engineID string, model modelHint) string {
	plain := append(binary.BigEndian.AppendUint32(nil, uint32(model)), engineID...)
	nonce := hmacOf(s.nonceKey, owner+"\x00"+string(plain))[:s.aead.NonceSize()]
	return sealedIDPrefix + base64.RawURLEncoding.EncodeToString(s.aead.Seal(nonce, nonce, plain, []byte(owner)))
}

// Open reverses Seal. ok is false if id was not sealed for owner.
func (s *idSealer) Open(owner, id string) (engineID string, model modelHint, ok bool) {
	text, marked := strings.CutPrefix(id, sealedIDPrefix)
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	size := s.aead.NonceSize()
	if !marked || err != nil || len(sealed) < size {
		return "", 0, false
	}
	plain, err := s.aead.Open(nil, sealed[:size], sealed[size:], []byte(owner))
	if err != nil || len(plain) < modelHintSize {
		return "", 0, false
	}
	return string(plain[modelHintSize:]), modelHint(binary.BigEndian.Uint32(plain)), true
}
