package main

import (
	"context"
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// keysFileWriter is a store whose new keys go to the keys file that --keys names, as with rhumb keygen key.
type keysFileWriter struct{ store }

// Mint hashes the token with the pepper, which it creates for a file's first key.
func (w keysFileWriter) Mint(k keyring.Key) (string, keyring.Key, error) {
	t := w.target
	if home.IsAbsent(t.Pepper) {
		if !home.IsAbsent(t.Keys) { // its keys would not match a new pepper
			return "", k, access.Invalid(fmt.Errorf("%s has no pepper beside it; use rhumb keygen key %s --keys %[1]s --pepper FILE", t.Keys, k.ID))
		}
		if err := home.CreatePepper(t.Pepper); err != nil {
			return "", k, access.Invalid(err)
		}
		keepFromGit(w.cmd, t.Pepper)
	}
	pepper, err := config.ReadPepper(t.Pepper)
	if err != nil {
		return "", k, access.Invalid(fmt.Errorf("read the pepper of %s: %w", t.Keys, err))
	}
	return keyring.Make(pepper, k)
}

// AddKey refuses an ID for which a signed change would prevail over the file.
func (w keysFileWriter) AddKey(_ context.Context, k keyring.Key) (r access.Receipt, err error) {
	signed, err := w.target.Store().Read()
	if err != nil {
		return r, access.Invalid(err)
	}
	var amended keyring.Key
	if c := signed.Set.InForce(changeset.Key, k.ID); c.Name != "" && (c.ReadRecord(&amended) != nil || !amended.FromFile) {
		return r, access.Invalid(fmt.Errorf("the gateway has or has revoked a key %q, which prevails over the file; choose another ID, or leave --keys out", k.ID))
	}
	if err := keysfile.Append(w.target.Keys, k); err != nil {
		return r, access.Invalid(err)
	}
	r.Applied, r.Unconfirmed = w.target.apply(w.cmd)
	return r, nil
}
