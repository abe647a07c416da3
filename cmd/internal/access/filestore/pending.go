package filestore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/internal/status/keylist"
)

// edited returns the outcome of changing or removing one key, which on a full disk may be a pending withdrawal.
func (s *Store) edited(ctx context.Context, id string, err error) (access.Receipt, error) {
	if !errors.Is(err, keysfile.ErrPending) {
		return s.saved(s.KeysFile, err)
	}
	r := access.Receipt{File: s.KeysFile, Pending: true}
	r.Warnings = []string{fmt.Sprintf("the disk is full, so %s is not updated yet; the change is recorded beside it, also across restarts, "+
		"and the gateway updates the file when there is room", s.KeysFile)}
	if _, err := s.Confirm(); err != nil {
		r.Unconfirmed = err
	} else if r.Applied = s.refuses(ctx, id); !r.Applied {
		r.Unconfirmed = fmt.Errorf("no gateway has confirmed that it refuses %s; one of this release that reads %s does so within three seconds, but a copy of that file lacks the change", id, s.KeysFile)
	}
	return r, nil
}

// refuses asks the gateway about a key, because one of release 0.8.0 confirms a reload without reading pending withdrawals.
func (s *Store) refuses(ctx context.Context, id string) bool {
	var inEffect keylist.List
	err := s.Fetch(ctx, access.KeysPath+"?key="+url.QueryEscape(id), &inEffect)
	return err == nil && !slices.ContainsFunc(inEffect.Keys, func(k keylist.Key) bool { return k.ID == id && !k.Settings().Disabled })
}
