package main

import (
	"errors"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
)

// keyChange is the output of rhumb keys revoke, disable, enable, expire and limit.
type keyChange struct {
	ID       string           `json:"id"`
	Revoked  bool             `json:"revoked"`
	Disabled bool             `json:"disabled,omitempty"`
	Expires  time.Time        `json:"expires,omitzero"`
	Delivery *access.Delivery `json:"fleet,omitempty"`
	Applied  bool             `json:"applied,omitempty"` // a gateway outside any fleet has confirmed the change
	// Pending is set if the change is recorded beside the gateway's file, because the disk is full.
	Pending bool `json:"pending,omitempty"`

	result string
}

// String describes the result and the next step.
func (c keyChange) String() string { return c.result }

// reportKey prints the result of a change to a key, and where it is in effect.
func (s store) reportKey(out keyChange, r *access.KeyResult) error {
	s.cmd.PrintErr(terminalWarnings(r.Warnings))
	out.ID, out.Expires = r.Key.ID, r.Key.Expires
	out.Disabled = r.Key.Disabled
	out.Pending = r.Pending
	out.Delivery, out.Applied = r.Delivery, r.Applied
	out.result = withNotes(out.result, r.Notes) + s.keyNotes(r)
	return errors.Join(show(s.cmd, out), r.Unconfirmed)
}

// reportToken prints a new token alone on standard output, and the result on standard error.
func (s store) reportToken(out apiKey, result string, r *access.KeyResult) error {
	s.cmd.PrintErr(terminalWarnings(r.Warnings))
	if wantsJSON(s.cmd) {
		out.ID, out.Token = r.Key.ID, r.Token
		out.Delivery, out.Applied = r.Delivery, r.Applied
		return errors.Join(show(s.cmd, out), r.Unconfirmed)
	}
	s.cmd.PrintErrln(withNotes(result+"; the new token cannot be shown again", r.Notes) + s.keyNotes(r))
	return errors.Join(show(s.cmd, lines{r.Token}), r.Unconfirmed)
}

// keyNotes returns the lines that say where a change is in effect, after a line break.
func (s store) keyNotes(r *access.KeyResult) string {
	if r.Delivery != nil {
		return "\n" + r.Delivery.KeyNotes()
	}
	return s.target.note(r.Applied)
}
