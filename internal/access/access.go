// Package access holds the operations by which operators control access to gateways.
package access

import (
	"github.com/rhumb-lb/rhumb/gossip"
)

// InputError is a failure that the operator's input or files have caused. Nothing has changed.
type InputError struct{ error }

// Unwrap returns the cause.
func (e InputError) Unwrap() error { return e.error }

// Invalid returns err as an [InputError], or nil if it is nil.
func Invalid(err error) error {
	if err == nil {
		return nil
	}
	return InputError{err}
}

// Records holds the current changes of each record of one kind by name, the prevailing one first.
type Records map[string][]gossip.Change

// Decision gets the prevailing change of a record, or nil if there is none, and returns the new record, or nil to remove
// it. It is called again if another operator was faster.
type Decision func(current *gossip.Change) (record any, err error)

// Next returns the change that follows current, without its author and version.
func (decide Decision) Next(kind, name string, current *gossip.Change) (gossip.Change, error) {
	record, err := decide(current)
	next := gossip.Change{Kind: kind, Name: name, Remove: record == nil}
	if err == nil && record != nil {
		err = next.SetRecord(record)
	}
	return next, Invalid(err)
}
