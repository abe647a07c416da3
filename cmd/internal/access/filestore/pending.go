package filestore

import (
	"errors"
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
)

// edited returns the outcome of changing or removing one key, which on a full disk may be a pending withdrawal.
func (s *Store) edited(id string, err error) (access.Receipt, error) {
	if !errors.Is(err, keysfile.ErrPending) {
		return s.saved(s.KeysFile, err)
	}
	r, _ := s.saved(s.KeysFile, nil) // fails only with the error that it is given
	r.Pending = true
	r.Warnings = []string{fmt.Sprintf("the disk is full, so %s is not updated yet; the change is recorded beside it, also across restarts, "+
		"and the gateway updates the file when there is room", s.KeysFile)}
	if !r.Applied && r.Unconfirmed == nil {
		r.Unconfirmed = fmt.Errorf("no gateway has confirmed that it refuses %s; one that reads %s does so within three seconds, but a copy of that file lacks the change", id, s.KeysFile)
	}
	return r, nil
}
