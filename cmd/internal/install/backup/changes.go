package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
)

// ChangesName is the operator's copy of a fleet's changes to keys and routes, in the keys directory of rhumb init. Each
// line is a change without a signature; see [Latest].
const ChangesName = scaffold.ChangesFile

// EncodeChanges returns the lines for some changes.
func EncodeChanges(changes []changeset.Change) ([]byte, error) {
	var lines bytes.Buffer
	for i := range changes {
		if err := json.NewEncoder(&lines).Encode(&changes[i]); err != nil {
			return nil, err
		}
	}
	return lines.Bytes(), nil
}

// AppendChanges adds changes to a copy, which it creates if needed.
func AppendChanges(path string, changes []changeset.Change) error {
	lines, err := EncodeChanges(changes)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(lines)
	return errors.Join(err, f.Sync(), f.Close())
}

// ReadChanges returns the latest change of each record in a copy. One that does not exist has none.
func ReadChanges(from fs.FS, name string) ([]changeset.Change, error) {
	text, err := fs.ReadFile(from, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil && len(bytes.TrimSpace(text)) > 0 {
		text, err = userfile.Text(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	var all []changeset.Change
	for i, line := range bytes.Split(text, []byte("\n")) {
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var c changeset.Change
		if err := json.Unmarshal(line, &c); err != nil {
			return nil, fmt.Errorf("%s:%d: %w; delete the line, and run rhumb backup to fetch the fleet's changes", name, i+1, err)
		}
		all = append(all, c)
	}
	return Latest(all), nil
}

// ReadCopy returns the changes in a directory of rhumb init.
func ReadCopy(dir scaffold.Dir) ([]changeset.Change, error) {
	return ReadChanges(os.DirFS(string(dir.Keys())), ChangesName)
}

// RefreshCopy adds what other operators have changed to the copy in a directory of rhumb init.
func RefreshCopy(dir scaffold.Dir, current []changeset.Change) error {
	saved, err := ReadCopy(dir)
	if err != nil {
		return err
	}
	text, err := EncodeChanges(Latest(append(saved, current...)))
	if err != nil {
		return err
	}
	return atomicfile.Write(dir.Keys().Changes(), text)
}

// Latest returns one change for each record: the last of those with the highest generation, which each withdrawal raises.
func Latest(all []changeset.Change) (latest []changeset.Change) {
	index := map[[2]string]int{}
	for _, c := range all {
		record := [2]string{c.Kind, c.Name}
		if i, seen := index[record]; !seen {
			index[record], latest = len(latest), append(latest, c)
		} else if c.Generation >= latest[i].Generation {
			latest[i] = c
		}
	}
	return latest
}
