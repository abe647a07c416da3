// Package keysfile reads a gateway's file of API keys, which contains only hashes, and adds keys to one.
package keysfile

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/core"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// file is the YAML schema.
type file struct {
	Keys []Item `mapstructure:"keys"`
}

// Item is one key as `rhumb keygen key` prints it.
type Item struct {
	ID   string `mapstructure:"id"`
	Hash string `mapstructure:"hash"` // hex
	// SHA256 replaces Hash for a token of another system.
	SHA256 string   `mapstructure:"sha256"`
	Models []string `mapstructure:"models"`
	// Regions restricts the key to these regions. Empty allows all.
	Regions []string `mapstructure:"regions"`
	// Geographies restricts the key to regions that have one of these labels. Empty allows all.
	Geographies []string `mapstructure:"geographies"`
	// Providers names the hosted providers that may serve the key. Empty allows none.
	Providers []string `mapstructure:"providers"`
	Rate      float64  `mapstructure:"rate"` // requests per second; 0 is no limit
	Burst     int      `mapstructure:"burst"`
	// Priority is the highest priority class that the key's requests may use: high, normal (the default) or
	// low.
	Priority string `mapstructure:"priority"`
	// Limits apply across the fleet, whereas Rate applies at each agent.
	Limits Limits `mapstructure:"limits"`
	// Team names the team whose limits also apply.
	Team string `mapstructure:"team"`
	// UserFrom says where requests name their user: body, or header:NAME.
	UserFrom string `mapstructure:"user_from"`
	// UserLimits apply to each of those users.
	UserLimits Limits `mapstructure:"user_limits"`
	// Expires is a date or an RFC 3339 time from which the key is refused.
	Expires string `mapstructure:"expires"`
	// Disabled makes gateways refuse the key until the setting is removed.
	Disabled bool `mapstructure:"disabled"`
	// Pruned is written by rhumb apply; see [keyring.Key].
	Pruned bool `mapstructure:"pruned"`
	// Previous is the hash from before the last rotation, which is accepted until the given time.
	Previous struct {
		Hash   string `mapstructure:"hash"`
		SHA256 string `mapstructure:"sha256"`
		Until  string `mapstructure:"until"`
	} `mapstructure:"previous"`
}

// maxSize bounds the file size. 32 MiB is enough for as many keys as a gateway accepts.
const maxSize = 32 << 20

// Load reads and validates a keys file. The error is [strict.Problems] or an I/O error.
func Load(path string) ([]keyring.Key, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	if len(data) == 0 { // an error, because a writer may just have truncated the file
		return nil, fmt.Errorf("%s is empty; write \"keys: []\" to reject all clients", path)
	}
	v, err := decode(path, data)
	if err != nil {
		return nil, err
	}
	return v.Keys, nil
}

// read returns the text of a keys file, or nil if the file is empty.
func read(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", path)
	}
	text, err := userfile.Read(path, maxSize)
	if errors.Is(err, userfile.ErrEmpty) {
		return nil, nil
	}
	return text, err
}

// parse reads the contents of a file of API keys. The error is [strict.Problems].
func parse(path string, data []byte) ([]keyring.Key, error) {
	var f file
	doc := strict.Read(path, data, &f)
	first := map[string]int{}
	out := make([]keyring.Key, 0, len(f.Keys))
	for i, e := range f.Keys {
		at := fmt.Sprintf("keys[%d]", i)
		fail := func(key, what, remedy string) {
			if path := strict.Join(at, key); !doc.Tainted(path) { // tainted paths were already reported
				doc.Fail(doc.Line(path), path, what, remedy)
			}
		}
		if j, duplicate := first[e.ID]; duplicate {
			fail("id", fmt.Sprintf("%q is already the id of keys[%d]", e.ID, j), "remove one, or make a key with another id")
			continue
		}
		first[e.ID] = i
		k, key, err := e.Key()
		if err != nil {
			what, remedy, _ := strings.Cut(err.Error(), "; ")
			fail(key, what, remedy)
			continue
		}
		out = append(out, k)
	}
	if err := doc.Err(); err != nil {
		return nil, err
	}
	return out, nil
}

// Key returns the key that e describes, or the name of an invalid setting and an error of the form "problem; remedy".
func (e *Item) Key() (k keyring.Key, setting string, err error) {
	k = keyring.Key{
		ID: e.ID, Team: e.Team, Rate: e.Rate, Burst: e.Burst, Limits: e.Limits.Quota(),
		Models: strict.Names[core.ModelName](e.Models), Regions: strict.Names[core.RegionID](e.Regions),
		Geographies: e.Geographies, Providers: e.Providers,
		UserFrom: e.UserFrom, UserLimits: e.UserLimits.Quota(),
		Disabled: e.Disabled || e.Pruned, Pruned: e.Pruned,
	}
	if setting, err := e.readHashes(&k); err != nil {
		return k, setting, err
	}
	var ok bool
	if k.Class, ok = core.ParseClass(cmp.Or(strings.ToLower(e.Priority), core.ClassNormal.String())); !ok {
		return k, "priority", fmt.Errorf("%q is not a priority; write high, normal or low, or leave it out for normal", e.Priority)
	}
	if k.Expires, ok = ParseExpiry(e.Expires); !ok && e.Expires != "" {
		return k, "expires", fmt.Errorf("%q is not a date or time; write a date like 2030-01-31, or a time like 2030-01-31T18:00:00Z", e.Expires)
	}
	setting, err = k.Validate()
	return k, setting, err
}

// readHashes never quotes a value, which may be a token by mistake.
func (e *Item) readHashes(k *keyring.Key) (setting string, err error) {
	const notHash = "is not a hash of 64 hexadecimal digits; "
	k.Imported = e.SHA256 != ""
	switch isHash := parseHash(e.Hash+e.SHA256, &k.Hash); {
	case k.Imported && e.Hash != "":
		return "sha256", errors.New("cannot be combined with hash; keep one of the two")
	case k.Imported && !isHash:
		return "sha256", errors.New(notHash + "write what `printf %s TOKEN | sha256sum | cut -c-64` prints, never the token")
	case !isHash:
		return "hash", errors.New(notHash + "copy the entry that `rhumb keygen key` prints")
	}
	if hash := e.Previous.Hash + e.Previous.SHA256; hash != "" || e.Previous.Until != "" {
		until, ok := ParseExpiry(e.Previous.Until)
		k.Previous = keyring.Secret{Imported: e.Previous.SHA256 != "", Until: until}
		if !ok || !parseHash(hash, &k.Previous.Hash) {
			return "previous", errors.New("needs a hash and the time until which it is accepted; remove it, or use rhumb keys rotate")
		}
	}
	return "", nil
}

func parseHash(text string, into *[keyring.HashSize]byte) bool {
	hash, err := hex.DecodeString(text)
	copy(into[:], hash)
	return err == nil && len(hash) == keyring.HashSize
}

// ParseExpiry parses a time in RFC 3339 format or a date, which stands for the start of that day in UTC.
func ParseExpiry(text string) (time.Time, bool) {
	for _, layout := range [...]string{time.RFC3339, "2006-01-02 15:04:05Z07:00", "2006-01-02T15:04:05Z0700", time.DateOnly} {
		// The zero time would mean "never", so years before 1970 are not accepted.
		if t, err := time.Parse(layout, text); err == nil && t.Unix() >= 0 && t.UTC().Year() <= 9999 {
			return t.UTC().Truncate(time.Second), true
		}
	}
	return time.Time{}, false
}
