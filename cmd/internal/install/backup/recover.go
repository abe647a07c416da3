package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// Recover makes change create a fleet from the files of this joined machine, and returns their directory.
func Recover(change *scaffold.Change) (dir string, err error) {
	if dir = home.FindMember(); dir == "" {
		return "", fmt.Errorf("found no files of rhumb join; use sudo or the member's $%s, or see docs/backup.md#losing-the-first-machine for Helm and copied files", home.Variable)
	}
	files := home.ChangesOfMember(dir)
	if len(files) == 0 {
		return "", fmt.Errorf("%s has not saved the fleet's keys and revocations; use another machine", dir)
	}
	changes, err := gossip.ReadChanges(files...)
	if err != nil {
		return "", fmt.Errorf("%w; use another machine", err)
	}
	if err := change.RecoverFrom(dir); err != nil {
		return "", err
	}
	change.Keys[ChangesName], err = EncodeChanges(changes)
	return dir, err
}

// CheckSeed returns an error if the joined machine in dir holds changes that the seed of a recovered fleet lacks. It then writes
// those to a file for the operator, who alone can sign them.
func CheckSeed(dir string, seed *changeset.Batch) error {
	own, err := gossip.ReadChanges(home.ChangesOfMember(dir)...)
	if err != nil {
		return fmt.Errorf("%w; to do without that file, move it away", err)
	}
	offered := map[[2]string]changeset.Change{}
	for _, signed := range seed.Changes {
		var c changeset.Change
		if err := json.Unmarshal(signed.Body, &c); err != nil {
			return fmt.Errorf("read the inviter's keys and routes: %w", err)
		}
		offered[[2]string{c.Kind, c.Name}] = c
	}
	missing := slices.DeleteFunc(own, func(c changeset.Change) bool { return replaces(offered[[2]string{c.Kind, c.Name}], c) })
	if len(missing) == 0 {
		return nil
	}
	text, err := EncodeChanges(missing)
	file := filepath.Join(dir, home.UnrecoveredName)
	if err := errors.Join(err, atomicfile.Write(file, text)); err != nil {
		return err
	}
	return fmt.Errorf("nothing was changed, because this machine has %d later changes to keys and routes, such as to the %s %q; "+
		"append %s to the inviter's %s", len(missing), missing[0].Kind, missing[0].Name, file, scaffold.Dir(home.DefaultFleetDir).Keys().Changes())
}

// replaces reports whether offered is own, was made in view of it, or follows a later removal.
func replaces(offered, own changeset.Change) bool {
	if offered.Generation > own.Generation {
		return true
	}
	counts := map[string]int64{}
	for _, counter := range offered.Version {
		counts[counter.Member] = counter.Count
	}
	for _, counter := range own.Version {
		if counter.Count > counts[counter.Member] {
			return false
		}
	}
	return true
}

// SetAsideSigned renames the files of a joined machine whose signatures are void under a new CA. Usage and counts stay.
func SetAsideSigned(dir string, now time.Time) (err error) {
	for _, file := range home.SignedStateOfMember(dir) {
		err = errors.Join(err, os.Rename(file, file+home.FormerSuffix+strconv.FormatInt(now.Unix(), 10)))
	}
	return err
}
