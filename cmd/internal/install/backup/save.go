package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// originName is the file of a backup that holds its [origin]. Release 0.4.0 wrote none.
const originName = "origin.json"

// origin says where the state in a backup is from.
type origin struct {
	// Command and Gateway describe a gateway outside any fleet.
	Command string       `json:"command,omitempty"`
	Gateway home.Gateway `json:"gateway,omitzero"`
	// Machine is the name under which the machine has joined its fleet.
	Machine string `json:"machine,omitempty"`
}

// Saved describes a new backup.
type Saved struct {
	File     string   `json:"file"`
	Contents []string `json:"contents"`
	// Warnings name what it lacks.
	Warnings []string `json:"warnings,omitempty"`
}

// String summarizes the backup.
func (s Saved) String() string {
	return fmt.Sprintf("saved %d files in %s, which holds secrets", len(s.Contents), s.File)
}

// Save replaces file by a backup of an installation, unless the installation has a damaged file.
func Save(from *home.Installation, file string) (saved Saved, err error) {
	for range 3 { // a daemon may rotate or replace a file after it has been listed
		err = atomicfile.SaveFunc(file, 0o600, func(w io.Writer) error {
			write := func() (err error) {
				saved, err = writeBackup(w, from, file)
				return err
			}
			if from.Kind == home.Fleet { // its directory is the operator's
				return write()
			}
			return from.AsOwner(write)
		})
		if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return saved, err
}

func writeBackup(w io.Writer, from *home.Installation, file string) (Saved, error) {
	if err := from.Check(); err != nil {
		return Saved{}, fmt.Errorf("%w; no backup was made, so correct or restore that file first", err)
	}
	unsaved := settle(from)
	files, err := list(from)
	if err != nil {
		return Saved{}, err
	}
	maps.DeleteFunc(files, func(_, part string) bool { return home.SameFile(part, file) || home.SameFile(part, file+".new") })
	if len(files) == 0 {
		return Saved{}, access.Invalid(fmt.Errorf("%s has no keys, routes or usage; run this as the gateway's user, or where rhumb init ran", from.Dir))
	}
	warnings := append(lacks(from), files.addSettings(from)...)
	o := origin{Command: from.Command, Gateway: from.Gateway, Machine: from.Machine()}
	return Saved{file, slices.Sorted(maps.Keys(files)), append(warnings, unsaved...)}, files.write(w, &o)
}

// settle saves the withdrawals that a lone gateway's file lacks, or warns of them.
func settle(from *home.Installation) (warnings []string) {
	store := from.Store()
	if from.Kind == home.Fleet || !store.HasPending() {
		return nil
	}
	if _, err := store.Settle(time.Now()); err != nil {
		return []string{fmt.Sprintf("revocations or suspensions that were made on a full disk are not included: %v; make another backup once there is room", err)}
	}
	return nil
}

// list returns the existing files that a backup holds.
func list(from *home.Installation) (Files, error) {
	files := Files{}
	for _, f := range from.Files() {
		dir := State
		switch {
		case !f.Role.IsSaved():
			continue
		case f.Path == string(from.FleetDir):
			if err := files.AddTree(Fleet, f.Path); err != nil {
				return nil, err
			}
			continue
		case f.Role == home.FleetFile:
			dir = Fleet
		case from.Dir == home.ServiceDir:
			dir = Service
		}
		parts, err := f.Parts()
		if err != nil {
			return nil, err
		}
		for name, part := range parts {
			files[path.Join(dir, name)] = part
		}
	}
	return files, nil
}

// lacks names what a backup of an installation might be expected to hold, but does not.
func lacks(from *home.Installation) (warnings []string) {
	for _, f := range from.Files() {
		switch {
		case !home.IsAbsent(f.Path):
		case f.Role == home.FleetFile:
			warnings = append(warnings, f.Name+" is kept elsewhere, and a restore needs it too")
		case f.Path == from.Keys && f.Path != home.ServeIn(from.Dir).Keys:
			warnings = append(warnings, "no keys file is included, because "+f.Path+" does not exist; "+
				"if the gateway reads another file, make the backup while it runs")
		case f.Path == from.Usage && filepath.Dir(f.Path) != from.Dir:
			warnings = append(warnings, f.Path+" is not included, because it does not exist")
		}
	}
	if from.Kind == home.Fleet && from.Dir == "" {
		warnings = append(warnings, "no usage is included, because this user cannot read a member's files on this machine")
	}
	for _, file := range from.FilesOfOthers() {
		warnings = append(warnings, file+" is not included, because rhumb "+from.Command+" did not use it in its last run; copy it yourself")
	}
	return warnings
}
