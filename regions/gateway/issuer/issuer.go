// Package issuer authenticates clients by JSON Web Tokens from OpenID Connect issuers. It maps a token's
// claims to a [keyring.Key], so the rest of the gateway treats its bearer like the holder of an API key.
package issuer

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// Issuer is an identity provider whose tokens are accepted.
type Issuer struct {
	// Name is the first part of its callers' key IDs, which have the form NAME:SUBJECT. It must be the
	// same in all regions.
	Name string
	// URL must equal the claim "iss". The signing keys are found by OpenID Connect discovery at this URL.
	URL string
	// Audience, or one of Audiences, must be in the claim "aud". An access token of Amazon Cognito that lacks
	// that claim must have it in "client_id".
	Audience  string
	Audiences []string
	// KeysURL, if not empty, is the URL of the signing keys (a JWK set), and no discovery is done.
	KeysURL string
	// SubjectClaim is the claim that identifies the caller. The default is "sub".
	SubjectClaim string
	// Grants are tried in order, and a token that matches none is refused. If there are no grants, every
	// token is accepted without restrictions.
	Grants []Grant
}

// Grant gives permissions to the tokens that have a certain claim.
type Grant struct {
	// Claim is a claim's name, or a path into nested objects such as realm_access.roles. If it is empty,
	// the grant matches every token.
	Claim string
	// Value must equal the claim or, if the claim is a list, one of its items. The claims "scope" and
	// "scp" are lists separated by spaces.
	Value string
	// Key holds the permissions and the limits of each caller. Its ID, Hash and Expires are not used.
	Key keyring.Key
}

var namePattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`) })

// Validate returns the name of the first invalid setting and an error of the form "problem; remedy".
func (i *Issuer) Validate() (setting string, err error) {
	switch {
	case !namePattern().MatchString(i.Name):
		return "name", fmt.Errorf("%q is not a valid issuer name; use 1 to 32 lowercase letters, digits or hyphens, like corp", i.Name)
	case !isURL(i.URL):
		return "url", fmt.Errorf("%q is not an HTTP URL; copy the claim \"iss\" of a token, like https://login.example.com", i.URL)
	case i.KeysURL != "" && !isURL(i.KeysURL):
		return "jwks_url", fmt.Errorf("%q is not an HTTP URL; write the URL of the issuer's JWK set, or remove this to use discovery", i.KeysURL)
	case slices.Contains(i.Audiences, ""):
		return "audiences", fmt.Errorf("the issuer %q has an empty audience; remove it", i.Name)
	case i.Audience == "" && len(i.Audiences) == 0:
		return "audience", fmt.Errorf("the issuer %q has no audience; write the value that tokens for this service have in the claim \"aud\"", i.Name)
	}
	for n, g := range i.Grants {
		at := fmt.Sprintf("grants[%d]", n)
		if (g.Claim == "") != (g.Value == "") {
			return at, fmt.Errorf("a grant has only one of claim and value; set both, or neither to match every token of %q", i.Name)
		}
		if g.Claim == "" && n < len(i.Grants)-1 {
			return at, fmt.Errorf("this grant matches every token of %q, so later grants never apply; move it to the end", i.Name)
		}
		g.Key.ID, g.Key.Hash[0] = i.Name, 1 // a grant has no ID or hash, so use valid placeholders
		if setting, err := g.Key.Validate(); err != nil {
			return at + "." + setting, err
		}
	}
	return "", nil
}

func isURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && (u.Scheme == "https" || u.Scheme == "http") && u.Host != "" && u.User == nil
}

// claims is the payload of a token. Numbers are of type json.Number.
type claims map[string]any

// find returns the object that holds the claim with the given path, and the claim's name in it. The names in a path
// are separated by dots, but may also contain dots, as URLs and host names do. holder is nil if there is no such claim.
func (c claims) find(path string) (holder claims, name string) {
	if _, ok := c[path]; ok {
		return c, path
	}
	for at := range len(path) {
		if inner, ok := c[path[:at]].(map[string]any); ok && path[at] == '.' {
			if holder, name = claims(inner).find(path[at+1:]); holder != nil {
				return holder, name
			}
		}
	}
	return nil, ""
}

// unverified reports whether the issuer says that it has not verified a claim, as "email_verified" does for "email".
// Anybody can put any value into such a claim. A token that says nothing passes, because issuers whose addresses
// come from an administrator often send no such claim.
func (c claims) unverified(path string) bool {
	holder, name := c.find(path)
	verified, stated := holder[name+"_verified"]
	if !stated && name == "email" {
		verified, stated = holder["xms_edov"] // Microsoft Entra ID: the owner of the address's domain is verified
	}
	text := fmt.Sprint(verified) // some issuers send a string
	return stated && text != "true" && text != "1"
}

// isFor reports whether a token with these claims and the given audiences is meant for this service.
func (i *Issuer) isFor(c claims, audiences []string) bool {
	if len(audiences) == 0 && c["token_use"] == "access" {
		audiences = c.values("client_id")
	}
	return slices.ContainsFunc(audiences, func(a string) bool { return a != "" && a == i.Audience || slices.Contains(i.Audiences, a) })
}

// values returns the scalar values of a claim as text. An unverified claim has none.
func (c claims) values(path string) []string {
	if c.unverified(path) {
		return nil
	}
	holder, name := c.find(path)
	value := holder[name]
	if text, ok := value.(string); ok && (name == "scope" || name == "scp") {
		return strings.Fields(text)
	}
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}
	var out []string
	for _, item := range items {
		switch item.(type) {
		case string, bool, json.Number:
			out = append(out, fmt.Sprint(item))
		}
	}
	return out
}

// keyFor returns the key for the claims of a verified token.
func (i *Issuer) keyFor(c claims) (*keyring.Key, error) {
	claim := cmp.Or(i.SubjectClaim, "sub")
	if c.unverified(claim) {
		return nil, fmt.Errorf("the token's issuer has not verified the claim %q, so it does not identify the bearer", claim)
	}
	subject := c.values(claim)
	if len(subject) != 1 || subject[0] == "" {
		return nil, fmt.Errorf("the token has no claim %q that identifies its bearer", claim)
	}
	var key keyring.Key
	if len(i.Grants) > 0 {
		n := slices.IndexFunc(i.Grants, func(g Grant) bool { return g.Claim == "" || slices.Contains(c.values(g.Claim), g.Value) })
		if n < 0 {
			return nil, ErrNoGrant
		}
		key = i.Grants[n].Key
	}
	key.ID = i.Name + ":" + printable(subject[0])
	return &key, nil
}

// printable returns subject if it is safe to write to logs and headers, and otherwise its hash.
func printable(subject string) string {
	const maxSubject, hashed = 95, "sha256-" // with the issuer's name, a key ID has at most 128 bytes
	unsafe := strings.ContainsFunc(subject, func(r rune) bool { return r <= ' ' || r > '~' })
	if !unsafe && len(subject) <= maxSubject && !strings.HasPrefix(subject, hashed) {
		return subject
	}
	sum := sha256.Sum256([]byte(subject))
	return hashed + hex.EncodeToString(sum[:16])
}
