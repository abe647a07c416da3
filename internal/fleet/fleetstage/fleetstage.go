// Package fleetstage records whether a fleet has ever run, in a file beside its CA certificate. Only in a new fleet may a
// member without state assume that no key has been revoked.
package fleetstage

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"syscall"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// Stage is the content of the file.
type Stage string

// The stages. A fleet never becomes new again.
const (
	Unknown     Stage = "" // there is no file, as under Helm and in a fleet of release 0.4.0 or earlier
	New         Stage = "new"
	Established Stage = "established"
)

// Name is the name of the file.
const Name = "fleet.stage"

// Beside returns the path of the file that belongs to a CA certificate.
func Beside(caFile string) string { return filepath.Join(filepath.Dir(caFile), Name) }

// Read returns the stage in a file. A damaged file means [Established]. One that says new and cannot be replaced would
// say so for ever, and is ignored.
func Read(file string) Stage {
	const writable = 2 // W_OK of access(2)
	line, err := userfile.ReadLine(file)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		return Unknown
	case err != nil, Stage(line) != New:
		return Established
	case syscall.Access(filepath.Dir(file), writable) != nil, syscall.Access(file, writable) != nil:
		return Unknown
	}
	return New
}

// Text returns the content of a file with this stage.
func (s Stage) Text() []byte { return []byte(s + "\n") }

// Establish records that the fleet has run, if the file says that it is new.
func Establish(file string) error {
	if Read(file) != New {
		return nil
	}
	if err := atomicfile.Replace(file, Established.Text()); err != nil {
		return fmt.Errorf("record that the fleet is no longer new: %w; delete %s", err, file)
	}
	return nil
}
