package backup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/rhumb-lb/rhumb/gossip"
)

// ChangesName is the operator's copy of a fleet's changes to keys and routes, in the keys directory of rhumb init. Each
// line is a change without a signature, and replaces any earlier line for its record.
const ChangesName = "changes.jsonl"

// EncodeChanges returns the lines for some changes.
func EncodeChanges(changes []gossip.Change) ([]byte, error) {
	var lines bytes.Buffer
	for i := range changes {
		if err := json.NewEncoder(&lines).Encode(&changes[i]); err != nil {
			return nil, err
		}
	}
	return lines.Bytes(), nil
}

// AppendChanges adds changes to a copy, which it creates if needed.
func AppendChanges(path string, changes []gossip.Change) error {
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
func ReadChanges(from fs.FS, name string) (latest []gossip.Change, err error) {
	text, err := fs.ReadFile(from, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	lines := slices.Collect(bytes.Lines(text))
	seen := map[[2]string]bool{}
	for i, line := range slices.Backward(lines) {
		var c gossip.Change
		if err := json.Unmarshal(line, &c); err != nil && len(bytes.TrimSpace(line)) > 0 {
			return nil, fmt.Errorf("%s:%d: %w; delete the line, and run rhumb backup to fetch the fleet's changes", name, i+1, err)
		}
		if record := [2]string{c.Kind, c.Name}; c.Kind != "" && !seen[record] {
			seen[record], latest = true, append(latest, c)
		}
	}
	slices.Reverse(latest)
	return latest, nil
}
