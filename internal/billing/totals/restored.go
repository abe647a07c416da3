package totals

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/atomicfile"
)

// NoteRestored is called for each file of a store that has come from a backup. It makes reports name the time since the
// backup, unless a run was going on then, whose fate shows whether anything is missing.
func NoteRestored(file string, now time.Time) error {
	if filepath.Base(file) != indexName {
		return nil
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var index savedIndex
	if json.Unmarshal(text, &index) != nil || !index.valid() {
		return nil //nolint:nilerr // loading it names the gap
	}
	gap := span{index.History.Since, now.UTC()}
	for _, r := range index.Runs {
		if r.Ending == Running {
			return nil
		}
		gap.From = later(gap.From, r.Seen)
	}
	index.Restored = append(index.Restored, gap)
	text, err = json.Marshal(index)
	if err != nil {
		return err
	}
	return atomicfile.Replace(file, text)
}
