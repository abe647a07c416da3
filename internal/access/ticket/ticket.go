// Package ticket carries a client's API key across a redirect, on which most
// clients drop the Authorization header.
//
// The director's HTTP redirector encrypts the key with HPKE (RFC 9180) to the public keys that the
// target region's agents advertise, and adds the result to the Location. A ticket is bound to the
// region, method and path. It is not signed: anyone can make one, and it grants no more than the
// API key inside it.
//
// A ticket has one part per public key, joined by dots. Each part is the base64url
// encoding of
//
//	first 4 bytes of the public key | HPKE(ID | issue time in Unix ms | API key)
//
// A JSON Web Token is too long to repeat in every part. It is encrypted once, with AES-GCM under a
// random key, and follows the parts after a tilde. The parts then hold that key in place of the API key.
package ticket

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hpke"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/core"
)

// Param is the query parameter that holds a ticket.
const Param = "rhumb_ticket"

// Lifetime is how long a ticket is valid. It includes the time that a client
// takes to finish its upload to the redirector before it reads the redirect.
const Lifetime = time.Minute

const (
	// maxRecipients is the maximum number of public keys that a ticket is encrypted to, and
	// maxToken the maximum length of the API key in bytes. Together they keep a ticket under 2.2
	// kB, since proxies commonly limit response headers to 4 kB. No API key is longer than
	// maxToken.
	maxRecipients = 8
	maxToken      = 128

	// maxJWT is the maximum length of a JSON Web Token in bytes. It keeps a ticket under the 8 kB that proxies
	// commonly allow for a request line.
	maxJWT = 4 << 10

	hintSize   = 4
	idSize     = 16
	headerSize = idSize + 8

	longKeySize = 16
)

var (
	kem      = hpke.DHKEM(ecdh.X25519())
	kdf      = hpke.HKDFSHA256()
	aead     = hpke.AES128GCM()
	encoding = base64.RawURLEncoding
)

// Scope is the request that a ticket is valid for.
type Scope struct {
	Region core.RegionID
	Method string
	// Path is percent-decoded, because clients may re-encode a Location.
	Path string
}

func (s Scope) info() []byte {
	return fmt.Appendf(nil, "rhumb ticket v1\x00%s\x00%s\x00%s", s.Region, s.Method, s.Path)
}

// Seal encrypts token, an API key or a JSON Web Token, into a ticket that can be opened with the private
// key of any of publicKeys. It returns "" and no error if token cannot be either, or is too long.
func Seal(publicKeys [][]byte, scope Scope, token string, now time.Time) (string, error) {
	suffix := ""
	if len(token) > maxToken && len(token) <= maxJWT && strings.Count(token, ".") == 2 {
		key := make([]byte, longKeySize)
		_, _ = rand.Read(key) // never fails
		suffix = "~" + encoding.EncodeToString(longCipher(key).Seal(nil, nil, []byte(token), nil))
		token = string(key)
	}
	if token == "" || len(token) > maxToken || len(publicKeys) == 0 {
		return "", nil
	}
	if len(publicKeys) > maxRecipients {
		return "", fmt.Errorf("the region's agents use %d certificates, but redirect tickets support at most %d; share certificates among them", len(publicKeys), maxRecipients)
	}
	var id [idSize]byte
	_, _ = rand.Read(id[:]) // never fails
	plain := append(binary.BigEndian.AppendUint64(id[:], uint64(now.UnixMilli())), token...)
	var parts []string
	for _, raw := range publicKeys {
		key, err := kem.NewPublicKey(raw)
		if err != nil {
			return "", fmt.Errorf("parse ticket key: %w", err)
		}
		sealed, err := hpke.Seal(key, kdf, aead, scope.info(), plain)
		if err != nil {
			return "", fmt.Errorf("seal ticket: %w", err)
		}
		parts = append(parts, encoding.EncodeToString(slices.Concat(raw[:hintSize], sealed)))
	}
	return strings.Join(parts, ".") + suffix, nil
}

// longCipher returns the cipher for a JSON Web Token. key must have longKeySize bytes.
func longCipher(key []byte) cipher.AEAD {
	block, _ := aes.NewCipher(key)                // fails only for a wrong key size
	gcm, _ := cipher.NewGCMWithRandomNonce(block) // fails only for a cipher other than AES
	return gcm
}

// Add returns uri with ticket as its last query parameter.
func Add(uri, ticket string) string {
	if strings.Contains(uri, "?") {
		return uri + "&" + Param + "=" + ticket
	}
	return uri + "?" + Param + "=" + ticket
}

// Cut removes all tickets from uri and returns the last. It undoes [Add] and
// leaves every other byte as it is.
func Cut(uri string) (rest, ticket string) {
	path, query, _ := strings.Cut(uri, "?")
	if !strings.Contains(query, Param) {
		return uri, ""
	}
	var kept strings.Builder
	separator := byte('?')
	for pair := range strings.SplitSeq(query, "&") {
		if value, ok := strings.CutPrefix(pair, Param+"="); ok {
			ticket = value
			continue
		}
		kept.WriteByte(separator)
		kept.WriteString(pair)
		separator = '&'
	}
	return path + kept.String(), ticket
}
