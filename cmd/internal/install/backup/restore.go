package backup

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/billing/usage"
)

// Restore is one run of rhumb restore. It never replaces a file that holds keys, changes or usage, which may be newer.
type Restore struct {
	// Notes say what has been kept or restored, and Warnings what has not been restored.
	Notes, Warnings []string

	saved  fs.FS
	state  string // [State] or [Service]
	origin origin
}

// NewRestore prepares to restore an open backup.
func NewRestore(saved fs.FS) (*Restore, error) {
	r := &Restore{saved: saved, state: State}
	if r.has(Service) {
		r.state = Service
	}
	if !r.has(originName) {
		return r, nil
	}
	text, err := fs.ReadFile(saved, originName)
	if err == nil {
		err = json.Unmarshal(text, &r.origin)
	}
	if err != nil {
		return nil, fmt.Errorf("the backup's %s is damaged: %w; use another backup", originName, err)
	}
	return r, nil
}

// IsFleet reports whether the backup is that of a fleet.
func (r *Restore) IsFleet() bool { return r.has(Fleet) }

func (r *Restore) has(name string) bool {
	_, err := fs.Stat(r.saved, name)
	return err == nil
}

func (r *Restore) warnf(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// differs reports whether a file exists both here and in the backup, with different contents.
func (r *Restore) differs(name, file string) bool {
	want, wantErr := fs.ReadFile(r.saved, name)
	have, err := os.ReadFile(file)
	return wantErr == nil && err == nil && !bytes.Equal(have, want)
}

func errDiffers(file, remedy string) error {
	return access.Invalid(fmt.Errorf("%s differs from the backup's, so nothing was restored; %s", file, remedy))
}

// stateDir returns where the backup's state belongs. That of a service returns to the service's directory if that exists,
// unless $RHUMB_HOME names another.
func (r *Restore) stateDir() (string, error) {
	if r.state == Service && slices.Contains(home.Searched(), home.ServiceDir) && !home.IsAbsent(home.ServiceDir) {
		return home.ServiceDir, nil
	}
	dir, err := home.Dir()
	return dir, access.Invalid(err)
}

// verify loads the result of a restore.
func verify(to *home.Installation) error {
	if err := to.Check(); err != nil {
		return fmt.Errorf("%w\nA restore keeps the files that exist. Correct this one, or move it away and run this again; "+
			"its changes since the backup are then lost, including revocations", err)
	}
	return nil
}

// restoreState copies the backup's state to the files of an installation. again is the command for another attempt.
func (r *Restore) restoreState(to *home.Installation, again string) error {
	leftOut, err := prepareUsage(to)
	if err != nil {
		return err
	}
	files, skipsUsage := to.Files(), false
	err = fs.WalkDir(r.saved, r.state, func(entry string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		switch file, role := r.place(strings.TrimPrefix(entry, r.state+"/"), files, to.Dir); {
		case slices.Contains(leftOut, role):
			skipsUsage = true
		case !home.IsAbsent(file):
			r.Notes = append(r.Notes, "kept "+file)
		default:
			return r.copyState(entry, file, role)
		}
		return nil
	})
	if skipsUsage {
		r.warnf("usage was not restored, because %s has its own; to replace that, stop the gateway, move the usage files away and run %s; "+
			"to read the saved records, unzip the backup and give them to rhumb usage", to.Dir, again)
	}
	return err
}

func (r *Restore) copyState(entry, file string, role home.Role) error {
	if err := home.CopyFile(r.saved, entry, file); err != nil {
		return err
	}
	if role == home.Totals || role == home.FleetTotals {
		return totals.NoteRestored(file, time.Now())
	}
	return nil
}

// place returns the path and role for a file of the backup's state. One that is not among files goes to dir.
func (r *Restore) place(name string, files []home.File, dir string) (string, home.Role) {
	for _, f := range files {
		if file, ok := f.PathOf(name); ok && f.Role != home.FleetFile {
			return file, f.Role
		}
	}
	file := filepath.Join(dir, name)
	r.warnf("the backup's %s goes to %s, which this installation does not read", name, file)
	return file, home.Disposable
}

// prepareUsage returns the roles that cannot be restored: a running daemon would overwrite its usage, and totals would not
// match the records of another file. It removes the files of a gateway that has served nothing.
func prepareUsage(to *home.Installation) (leftOut []home.Role, err error) {
	own := to.Paths(home.Records, home.Totals)
	switch {
	case to.IsRunning():
		return []home.Role{home.Records, home.Totals, home.FleetTotals, home.Counts}, nil
	case slices.ContainsFunc(own, recordsUsage):
		return []home.Role{home.Records}, nil
	case len(own) == 0:
		return nil, nil
	}
	if to.Kind != home.Fleet { // a member has the counts of the others too
		own = append(own, to.Paths(home.Counts)...)
	}
	return nil, home.RemoveFiles(own)
}

// recordsUsage reports whether a file of records or totals may account for a request that was not refused. The totals
// outlast the records, which are rotated and archived.
func recordsUsage(file string) bool {
	if filepath.Base(file) == "index.json" { // of a directory of totals, whose other files have the rows
		return false
	}
	in, err := os.Open(file)
	if err != nil {
		return true
	}
	defer func() { _ = in.Close() }()
	if filepath.Ext(file) == ".totals" {
		var totals usage.Page
		return json.NewDecoder(in).Decode(&totals) != nil || len(totals.Rows) > 0
	}
	used := false
	bad, _, err := usage.ReadRecords(in, func(r *usage.Record) { used = used || r.Outcome != usage.Refused || r.Lost > 0 })
	return used || bad > 0 || err != nil
}
