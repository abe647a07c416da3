// Package keyring verifies a gateway's API keys and enforces their model, region and rate
// limits. It stores only a keyed hash of each secret. withdrawal.go decides between concurrent
// changes to a key.
package keyring

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"hash"
	"iter"
	"maps"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
	"github.com/rhumb-lb/rhumb/internal/core"
)

const (
	// HashSize is the size in bytes of the pepper, a secret shared by all keys,
	// and of a key's hash, which is HMAC-SHA-256 (RFC 2104) keyed with the
	// pepper.
	HashSize = 32

	// secretSize is the number of random bytes in a key's secret. Unlike a
	// password, such a secret cannot be guessed, so a fast hash suffices.
	secretSize = 32

	// prefix starts every token, so that scanners for leaked secrets can
	// recognize one.
	prefix = "rhumb_"

	// maxToken is the length in bytes above which a token is rejected without being parsed. It
	// exceeds the longest valid token: the prefix, a 32-byte ID and a 43-byte secret.
	maxToken = 128

	// maxKeys is the maximum number of keys in a Ring. It bounds the memory used by per-key
	// limiters and metrics.
	maxKeys = 100_000

	// maxRate is the highest rate (in requests per second) or burst that a key may have. It is far
	// above one gateway's throughput, so a higher value is presumably a typo.
	maxRate = 1e6
)

// idPattern matches a key ID. It excludes '_', which separates the ID from the
// secret in a token.
var idPattern = sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,30}[a-z0-9])?$`) })

// Key is one API key as the operator configures it.
type Key struct {
	// ID names the key in logs and metrics and is the part of the token that is not
	// secret: at most 32 of a-z, 0-9 and inner hyphens.
	ID string `json:"ID"`
	// Hash is the keyed hash of the secret.
	Hash [HashSize]byte `json:"Hash"`
	// Unpeppered means that Hash is keyed with no pepper, so that an operator can make the key without that secret. The
	// key's own secret is too long to be guessed from its hash.
	Unpeppered bool `json:"Unpeppered"`
	// Imported means that Hash is the plain SHA-256 hash of a whole token that another system has issued.
	Imported bool `json:"Imported,omitempty"`
	// FromFile marks an operator's settings for a key of the keys file. They lapse when the file no longer has that ID
	// and Hash, so that removing or replacing the key there still revokes it.
	FromFile bool `json:"FromFile"`
	// Previous is the secret from before the last rotation, if that has a grace period.
	Previous Secret `json:"Previous"`
	// Models lists the models that the key may use. Empty means all.
	Models []core.ModelName `json:"Models"`
	// Regions lists the regions that may serve the key, for example for data residency. Empty
	// means all.
	Regions []core.RegionID `json:"Regions"`
	// Geographies restricts the key to regions that have one of these labels. Empty means all.
	Geographies []string `json:"Geographies"`
	// Providers names the hosted providers that may serve the key when the fleet cannot. Empty means none.
	Providers []string `json:"Providers"`
	// Rate is the sustained limit in requests per second; 0 means unlimited. Burst is the bucket
	// size; 0 means one second's worth.
	Rate  float64 `json:"Rate"`
	Burst int     `json:"Burst"`
	// Limits apply to the key's requests across the whole fleet, whereas Rate applies at each agent.
	Limits quota.Limits `json:"Limits"`
	// Team names the team whose limits also apply, if any. The key is refused while there is no such team.
	Team string `json:"Team,omitempty"`
	// UserFrom lets the key's requests name their users: "body" for the API's own user field, or "header:NAME".
	UserFrom string `json:"UserFrom,omitempty"`
	// UserLimits apply to each of those users, in addition to Limits.
	UserLimits quota.Limits `json:"UserLimits,omitzero"`
	// Class is the queue priority of the key's requests. A request may ask for a lower priority,
	// but not for a higher one.
	Class core.Class `json:"Class"`
	// Expires is the time from which the key is refused. The zero value means never.
	Expires time.Time `json:"Expires"`
	// Disabled suspends the key. A release without this setting cannot read such a key, and so refuses it too.
	Disabled bool `json:"Disabled,omitempty"`
	// Pruned marks a disabled key that rhumb apply has removed. It is kept so that an operator can enable it.
	Pruned bool `json:"Pruned,omitempty"`
}

// SetDisabled suspends the key, or enables it even if it was pruned.
func (k *Key) SetDisabled(disabled bool) {
	k.Disabled = disabled
	k.Pruned = k.Pruned && disabled
}

// Allows reports whether the key may use a model. A nil key may use all.
func (k *Key) Allows(m core.ModelName) bool {
	return k == nil || len(k.Models) == 0 || slices.Contains(k.Models, m)
}

// Within reports whether a region may serve the key's requests.
func (k *Key) Within(r core.RegionID) bool {
	return k == nil || len(k.Regions) == 0 || slices.Contains(k.Regions, r)
}

// Bound returns the regions to which the key is restricted, if any.
func (k *Key) Bound() []core.RegionID {
	if k == nil {
		return nil
	}
	return k.Regions
}

// Residency returns the key's restriction to geographies, if any.
func (k *Key) Residency() core.Residency {
	if k == nil {
		return ""
	}
	return core.InAnyOf(k.Geographies)
}

// Ring is an immutable set of keys.
type Ring struct {
	pepper   []byte
	keys     map[string]*Key
	imported importedTokens
	macs     sync.Pool // of hash.Hash, keyed with pepper

	sumOnce sync.Once
	sum     uint64 // of the keys' digests; see keysSum
}

// New returns a Ring of keys hashed with pepper, which must be HashSize bytes long. The error
// names every invalid key.
func New(pepper []byte, keys []Key) (*Ring, error) {
	if len(pepper) != HashSize {
		return nil, fmt.Errorf("the pepper (the secret used to hash API keys) has %d bytes, want %d", len(pepper), HashSize)
	}
	if len(keys) > maxKeys {
		return nil, fmt.Errorf("%d keys, at most %d are supported", len(keys), maxKeys)
	}
	r := &Ring{pepper: slices.Clone(pepper), keys: make(map[string]*Key, len(keys)), imported: importedTokens{}}
	var errs []error
	for _, k := range keys {
		if _, err := k.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("key %q: %w", k.ID, err))
		}
		if r.keys[k.ID] != nil {
			errs = append(errs, fmt.Errorf("key %q is listed twice; remove one", k.ID))
		}
		if holders := r.imported[k.Hash]; k.Imported && len(holders) > 0 {
			errs = append(errs, fmt.Errorf("keys %q and %q have the same token; remove one", holders[0].ID, k.ID))
		}
		r.keys[k.ID] = &k
		r.imported.add(&k)
	}
	return r, errors.Join(errs...)
}

// Validate returns the name of the first invalid setting (such as rate or
// limits.tokens_per_day) and an error of the form "problem; remedy".
func (k *Key) Validate() (setting string, err error) {
	switch {
	case !idPattern().MatchString(k.ID):
		return "id", fmt.Errorf("%q is not a valid key ID; use 1 to 32 lowercase letters, digits or hyphens, with no hyphen at either end", k.ID)
	case k.Imported && isOfBlankToken(k.Hash):
		return "sha256", errors.New("this is the hash of an empty token; check the command that computed it")
	case k.Hash == [HashSize]byte{}:
		return "hash", errors.New("the key has no hash; copy the entry that `rhumb keygen key` prints")
	case slices.ContainsFunc(k.Regions, func(r core.RegionID) bool { return r.Validate() != nil }):
		return "regions", fmt.Errorf("%v contains an invalid region name; use the names in the regions' certificates", k.Regions)
	case slices.ContainsFunc(k.Providers, func(name string) bool { return core.RegionID(name).Validate() != nil }):
		return "providers", fmt.Errorf("%q contains an invalid name; use the names in agent.providers", k.Providers)
	case len(k.Providers) > 0 && len(k.Regions) > 0:
		return "providers", errors.New("a key that is bound to regions cannot use a provider; bind it to geographies instead")
	case math.IsNaN(k.Rate) || k.Rate < 0 || k.Rate > maxRate:
		return "rate", fmt.Errorf("rate %v is out of range; write 0 (no limit) to %d requests per second", k.Rate, int(maxRate))
	case k.Burst < 0 || k.Burst > maxRate:
		return "burst", fmt.Errorf("burst %d is out of range; write 0 (a second's worth) to %d requests", k.Burst, int(maxRate))
	case k.Class < core.ClassLow || k.Class > core.ClassHigh:
		return "priority", fmt.Errorf("priority %d is out of range; use low, normal or high", k.Class)
	case k.Burst > 0 && k.Rate == 0:
		return "burst", errors.New("a burst without a rate has no effect; give it a rate")
	}
	if err := core.CheckGeographies(k.Geographies); err != nil {
		return "geographies", err
	}
	if k.Team != "" {
		if err := budget.CheckTeamName(k.Team); err != nil {
			return "team", err
		}
	}
	if setting, err := k.Limits.Validate(); err != nil {
		return "limits." + setting, err
	}
	return k.validateUsers()
}

func (k *Key) validateUsers() (setting string, err error) {
	if k.UserFrom == "" {
		if k.UserLimits != (quota.Limits{}) {
			return "user_limits", errors.New("limits for users have no effect unless the key names its users; set user_from (--user-from), or remove those limits")
		}
		return "", nil
	}
	if err := usage.CheckUserSource(k.UserFrom); err != nil {
		return "user_from", err
	}
	if setting, err := k.UserLimits.Validate(); err != nil {
		return "user_limits." + setting, err
	}
	return "", nil
}

// Check verifies a token and returns its key. An unknown ID and a wrong secret take the same
// time to reject, unless the key has a previous secret. The caller must also check [Key.Expired].
func (r *Ring) Check(token string) (*Key, bool) {
	// A token of Rhumb's own is never taken for an imported one, so its hash cannot bring it back after a revocation.
	if len(r.imported) > 0 && !strings.HasPrefix(token, prefix) {
		return r.imported.check(token)
	}
	id, secret, shaped := split(token)
	k := r.keys[id]
	if k == nil || !shaped {
		r.matches(secret, [HashSize]byte{}, false)
		return k, false
	}
	if r.matches(secret, k.Hash, k.Unpeppered) {
		return k, true
	}
	if !k.Previous.Until.IsZero() && r.matches(secret, k.Previous.Hash, k.Previous.Unpeppered) {
		return k.WithHash(k.Previous.Hash), true
	}
	return k, false
}

func (r *Ring) matches(secret string, want [HashSize]byte, unpeppered bool) bool {
	macs, pepper := &r.macs, r.pepper
	if unpeppered {
		macs, pepper = &unpepperedMACs, nil
	}
	got := pooledHash(macs, pepper, secret)
	return hmac.Equal(got[:], want[:])
}

var unpepperedMACs sync.Pool // of hash.Hash

// pooledHash is like [Hash], but reuses the keyed state, which halves the work.
func pooledHash(macs *sync.Pool, pepper []byte, secret string) [HashSize]byte {
	mac, ok := macs.Get().(hash.Hash)
	if !ok {
		mac = hmac.New(sha256.New, pepper)
	}
	defer macs.Put(mac)
	mac.Reset()
	return sum(mac, secret)
}

// Named returns the key with the given ID, or nil. Use it only for keys that were verified
// elsewhere.
func (r *Ring) Named(id string) *Key { return r.keys[id] }

// IDs returns the IDs of all keys, in any order.
func (r *Ring) IDs() iter.Seq[string] { return maps.Keys(r.keys) }

func split(token string) (id, secret string, ok bool) {
	if len(token) > maxToken {
		return "", "", false
	}
	rest, marked := strings.CutPrefix(token, prefix)
	id, secret, ok = strings.Cut(rest, "_")
	return id, secret, ok && marked
}

// Hash returns the stored form of a secret.
func Hash(pepper []byte, secret string) [HashSize]byte {
	return sum(hmac.New(sha256.New, pepper), secret)
}

func sum(mac hash.Hash, secret string) [HashSize]byte {
	_, _ = mac.Write([]byte(secret)) // never fails
	return [HashSize]byte(mac.Sum(nil))
}

// Make generates a secret, and returns the token and k with its Hash set.
func Make(pepper []byte, k Key) (token string, made Key, err error) {
	random := make([]byte, secretSize)
	_, _ = rand.Read(random) // never fails
	secret := base64.RawURLEncoding.EncodeToString(random)
	if k.Unpeppered {
		pepper = nil
	}
	k.Hash, k.Imported = Hash(pepper, secret), false
	if _, err := k.Validate(); err != nil {
		return "", Key{}, fmt.Errorf("key %q: %w", k.ID, err)
	}
	return prefix + k.ID + "_" + secret, k, nil
}
