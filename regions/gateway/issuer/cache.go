package issuer

import (
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/go-jose/go-jose/v4"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/internal/status/diagnostics"
)

// cacheFormat is the content of the cache file: a JWK set for each source of keys.
type cacheFormat[T any] struct {
	Issuers map[string]T `json:"issuers"`
}

// load returns the key sets in a cache file. The file is only a cache, so an unreadable one is logged
// and otherwise ignored.
func (v *Verifier) load(path string) map[string]json.RawMessage {
	if path == "" {
		return nil
	}
	var cache cacheFormat[json.RawMessage]
	data, err := userfile.OnDisk(&v.disk, func() ([]byte, error) { return userfile.Read(path, 16*maxDocument) })
	if err == nil {
		err = json.Unmarshal(data, &cache)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		v.log.Warn("ignoring the cached signing keys", "file", path, "error", err)
	}
	return cache.Issuers
}

// save writes the current keys of all issuers to the cache file, if one is configured and keys have been
// fetched since the last save.
func (v *Verifier) save() {
	c := v.current.Load()
	if !v.unsaved.Swap(false) || c.cacheFile == "" {
		return
	}
	err := v.disk.Do(c.writeCache)
	diagnostics.Wrote(v.log, "the issuers' signing keys", err)
	if err != nil {
		v.failedSaves.Inc()
		v.log.Warn("failed to save the signing keys; after a restart, tokens are accepted only once the issuer responds", "file", c.cacheFile, "error", err)
	}
}

func (c *config) writeCache() error {
	cache := cacheFormat[*jose.JSONWebKeySet]{map[string]*jose.JSONWebKeySet{}}
	for _, t := range c.issuers {
		if set := t.keys.latest.Load(); set != nil {
			cache.Issuers[t.keys.source.String()] = set
		}
	}
	text, err := json.Marshal(cache)
	if err != nil {
		return err
	}
	return atomicfile.Write(c.cacheFile, append(text, '\n'))
}
