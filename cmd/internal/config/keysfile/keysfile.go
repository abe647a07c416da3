// Package keysfile reads and edits the gateway's API keys file, which contains only hashes.
package keysfile

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/strict"
	"github.com/rhumb-lb/rhumb/regions"
	"github.com/rhumb-lb/rhumb/regions/gateway/keyring"
	"github.com/rhumb-lb/rhumb/regions/userfile"
)

// file is the YAML schema.
type file struct {
	Keys []entry `mapstructure:"keys"`
}

// entry is one key as `rhumb keygen key` prints it.
type entry struct {
	ID     string   `mapstructure:"id"`
	Hash   string   `mapstructure:"hash"` // hex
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
	// Previous is the hash from before the last rotation, which is accepted until the given time.
	Previous struct {
		Hash  string `mapstructure:"hash"`
		Until string `mapstructure:"until"`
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
	return parse(path, data)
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
		k := keyring.Key{ID: e.ID, Team: e.Team, Geographies: e.Geographies, Providers: e.Providers, Rate: e.Rate, Burst: e.Burst, Limits: e.Limits.Quota()}
		if !parseHash(e.Hash, &k.Hash) {
			fail("hash", fmt.Sprintf("is not a hash of %d hexadecimal digits", 2*keyring.HashSize), "copy the entry that `rhumb keygen key` prints")
			continue
		}
		if previous := e.Previous; previous.Hash != "" || previous.Until != "" {
			until, ok := ParseExpiry(previous.Until)
			if k.Previous.Until = until; !ok || !parseHash(previous.Hash, &k.Previous.Hash) {
				fail("previous", "needs a hash and the time until which it is accepted", "remove it, or use rhumb keys rotate")
				continue
			}
		}
		class, ok := regions.ParseClass(cmp.Or(strings.ToLower(e.Priority), regions.ClassNormal.String()))
		if k.Class = class; !ok {
			fail("priority", fmt.Sprintf("%q is not a priority", e.Priority), "write high, normal or low, or leave it out for normal")
			continue
		}
		if k.Expires, ok = ParseExpiry(e.Expires); !ok && e.Expires != "" {
			fail("expires", fmt.Sprintf("%q is not a date or time", e.Expires), "write a date like 2030-01-31, or a time like 2030-01-31T18:00:00Z")
			continue
		}
		k.UserFrom = e.UserFrom
		k.UserLimits = e.UserLimits.Quota()
		k.Models = strict.Names[regions.ModelName](e.Models)
		k.Regions = strict.Names[regions.ID](e.Regions)
		if key, err := k.Validate(); err != nil {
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

func parseHash(text string, into *[keyring.HashSize]byte) bool {
	hash, err := hex.DecodeString(text)
	copy(into[:], hash)
	return err == nil && len(hash) == keyring.HashSize
}
