// Package filestore keeps the keys and other records of a gateway outside any fleet in its files.
package filestore

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/access/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// Store implements [access.Store].
type Store struct {
	KeysFile, PepperFile string
	// CreatePepper writes PepperFile for the first key. By default, it gets a random one.
	CreatePepper func() error
	// RecordsFile has the format of package routesfile.
	RecordsFile string
	// Gateway is the admin API of the gateway that reads the files. Its address is empty if none is known.
	Gateway adminclient.Options
	// Confirm puts changed files into effect, and reports whether a gateway has confirmed that.
	Confirm func() (applied bool, err error)
}

// saved returns the outcome of writing a file.
func (s *Store) saved(file string, err error) (access.Receipt, error) {
	if err != nil {
		return access.Receipt{}, access.Invalid(err)
	}
	applied, unconfirmed := s.Confirm()
	return access.Receipt{File: file, Applied: applied, Unconfirmed: unconfirmed}, nil
}

// Keys describes the keys in the file's order. The error is [fs.ErrNotExist] if there has never been a key.
func (s *Store) Keys(_ context.Context, now time.Time) (all []keylist.Key, err error) {
	keys, err := keysfile.Load(s.KeysFile)
	for i := range keys {
		all = append(all, keylist.Describe(&keys[i], now))
	}
	return all, access.Invalid(err)
}

// Mint hashes the token with the pepper, which it creates for a file's first key.
func (s *Store) Mint(k keyring.Key) (string, keyring.Key, error) {
	if err := s.startPepper(); err != nil {
		return "", k, err
	}
	if isAbsent(s.PepperFile) {
		return "", k, access.Invalid(fmt.Errorf("%s has no pepper beside it; use rhumb keygen key %s --keys %[1]s --pepper FILE", s.KeysFile, k.ID))
	}
	pepper, err := config.ReadPepper(s.PepperFile)
	if err != nil {
		return "", k, access.Invalid(fmt.Errorf("read the pepper of %s: %w", s.KeysFile, err))
	}
	return keyring.Make(pepper, k)
}

// startPepper creates the pepper unless there is a keys file, whose keys a new one would not match.
func (s *Store) startPepper() error {
	if !isAbsent(s.PepperFile) || !isAbsent(s.KeysFile) {
		return nil
	}
	create := s.CreatePepper
	if create == nil {
		create = func() error { return SaveSecret(s.PepperFile, keyring.HashSize) }
	}
	if err := create(); isAbsent(s.PepperFile) { // another process may have been first
		return err
	}
	return nil
}

// AddKey implements [access.Store].
func (s *Store) AddKey(_ context.Context, k keyring.Key) (access.Receipt, error) {
	return s.saved(s.KeysFile, keysfile.Append(s.KeysFile, k))
}

// UpdateKey implements [access.Store].
func (s *Store) UpdateKey(_ context.Context, id string, update func(*keyring.Key) error) (access.Receipt, error) {
	return s.edited(id, keysfile.Update(s.KeysFile, id, update))
}

// RemoveKey implements [access.Store].
func (s *Store) RemoveKey(_ context.Context, id string) (access.Receipt, error) {
	return s.edited(id, keysfile.Remove(s.KeysFile, id))
}

// Records implements [access.Store].
func (s *Store) Records(_ context.Context, kind string) (access.Records, error) {
	if s.RecordsFile == "" {
		return nil, access.ErrOnlyKeys
	}
	changes, err := routesfile.Load(s.RecordsFile)
	all := access.Records{}
	for _, c := range changes {
		if c.Kind == kind {
			all[c.Name] = c
		}
	}
	return all, err
}

// Change implements [access.Store].
func (s *Store) Change(_ context.Context, kind, name string, decide access.Decision) (access.Receipt, error) {
	return s.saved(s.RecordsFile, routesfile.Update(s.RecordsFile, kind, name, func(current *changeset.Change) (changeset.Change, error) {
		next, err := decide.Next(kind, name, current)
		return authored(next), err
	}))
}

// authored returns c as made now by this user.
func authored(c changeset.Change) changeset.Change {
	c.By, c.At = "-", time.Now().UTC().Truncate(time.Second)
	if u, err := user.Current(); err == nil {
		c.By = u.Username
	}
	return c
}

// Fetch implements [access.Store].
func (s *Store) Fetch(ctx context.Context, path string, out any) error {
	if s.Gateway.Address == "" {
		return access.ErrNoGateway
	}
	c, err := adminclient.New(s.Gateway)
	if err != nil {
		return err
	}
	return c.Get(ctx, path, out)
}

// SaveSecret writes random bytes to a new file, as one line of base64.
func SaveSecret(file string, size int) error {
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return access.Invalid(err)
	}
	secret := make([]byte, size)
	_, _ = rand.Read(secret) // never fails
	return access.Invalid(fleet.WriteNew(file, []byte(base64.StdEncoding.EncodeToString(secret)+"\n")))
}

func isAbsent(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}
