package wire

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Envelope limits. They bound a receiver's cost per record and are far above normal sizes: a
// status with 8 models is about 1 KB.
const (
	// MaxEnvelope is the maximum encoded envelope size in bytes, enough for a status with
	// core.MaxModels models.
	MaxEnvelope = 64 << 10
	// MaxPayload is the maximum payload size in bytes. It leaves room for names, key ID and
	// signature.
	MaxPayload = 60 << 10
	// MaxOrigin is the maximum length in bytes of a record's origin, the name of the member that
	// published it. It allows two DNS labels and a slash, as in "eu-west/agent-1".
	MaxOrigin = 127
	// MaxKey is the maximum record key length: a region (63), a slash and a model name (255).
	MaxKey = 63 + 1 + maxModelName
	// MaxEpoch is the exclusive upper limit on a member's epoch, its restart counter. No member can
	// reach it by restarting. Without a limit, a record with epoch 2⁶⁴−1 could never be superseded. A
	// member whose epoch is MaxEpoch−1 increases its version instead of its epoch.
	MaxEpoch = 1 << 62

	keyIDSize     = 8
	signatureSize = 64 // ed25519, RFC 8032 section 5.1.6
)

// EncodeEnvelope validates and encodes an envelope.
func EncodeEnvelope(e *Envelope) ([]byte, error) {
	return encode("envelope", e, MaxEnvelope, checkEnvelope)
}

// DecodeEnvelope decodes an envelope without parsing the body or verifying the signature. The
// result shares no memory with b.
func DecodeEnvelope(b []byte) (*Envelope, error) {
	return decode("envelope", b, &Envelope{}, MaxEnvelope, checkEnvelope)
}

func checkEnvelope(e *Envelope) error {
	switch {
	case len(e.GetBody()) == 0:
		return fmt.Errorf("envelope has no body")
	case len(e.GetKeyId()) != keyIDSize:
		return fmt.Errorf("key id of %d bytes, want %d", len(e.GetKeyId()), keyIDSize)
	case len(e.GetSig()) != signatureSize:
		return fmt.Errorf("signature of %d bytes, want %d", len(e.GetSig()), signatureSize)
	}
	return nil
}

// EncodeBody validates a body and returns the bytes to sign.
func EncodeBody(body *Body) ([]byte, error) {
	return encode("record body", body, unlimited, checkBody)
}

// DecodeBody decodes a body of any kind. The result shares no memory with b.
func DecodeBody(b []byte) (*Body, error) {
	return decode("record body", b, &Body{}, MaxEnvelope, checkBody)
}

func checkBody(b *Body) error {
	if b.GetKind() <= Kind_KIND_UNSPECIFIED {
		return fmt.Errorf("record kind %d, want 1 or more", b.GetKind())
	}
	if err := checkOrigin(b.GetOrigin()); err != nil {
		return err
	}
	switch {
	case b.GetEpoch() == 0 || b.GetEpoch() >= MaxEpoch:
		return fmt.Errorf("epoch %d must be between 1 and 2^62-1", b.GetEpoch())
	case b.GetVersion() == 0:
		return fmt.Errorf("record version 0, want 1 or more")
	case len(b.GetPayload()) > MaxPayload:
		return fmt.Errorf("payload of %d bytes, at most %d allowed", len(b.GetPayload()), MaxPayload)
	case len(b.GetKey()) > MaxKey:
		return fmt.Errorf("record key of %d bytes, at most %d allowed", len(b.GetKey()), MaxKey)
	}
	return checkText("key", b.GetKey())
}

// checkOrigin accepts only visible ASCII, because origins are member names,
// which are compared byte by byte and printed in logs and metrics.
func checkOrigin(s string) error {
	if s == "" || len(s) > MaxOrigin {
		return fmt.Errorf("member name of %d bytes, want 1 to %d", len(s), MaxOrigin)
	}
	if strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("member name %q contains a byte outside of visible ASCII", s)
	}
	return nil
}

// checkText rejects invalid UTF-8 and control characters, which are unsafe to display.
func checkText(field, s string) error {
	if !utf8.ValidString(s) {
		return fmt.Errorf("%s %q is not UTF-8", field, s)
	}
	if strings.ContainsFunc(s, unicode.IsControl) {
		return fmt.Errorf("%s %q contains a control character", field, s)
	}
	return nil
}

// Newer reports whether x is newer than the given epoch and version.
func (x *Body) Newer(epoch, version uint64) bool {
	return cmp.Or(cmp.Compare(x.GetEpoch(), epoch), cmp.Compare(x.GetVersion(), version)) > 0
}
