package backup

import (
	"os"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/routesfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip"
)

// ReadGrown returns a gateway's keys and changes as the files of a new fleet's keys directory.
func ReadGrown(from *home.Installation, now time.Time) (map[string][]byte, error) {
	err := from.Check()
	if err != nil {
		return nil, err
	}
	files := map[string][]byte{}
	var changes []gossip.Change
	for _, f := range from.Files() {
		var more []gossip.Change
		switch {
		case f.Role == home.APIKeys && home.IsFile(from.Keys):
			files[f.Name], err = os.ReadFile(f.Path)
		case f.Role == home.Changes:
			more, err = routesfile.Load(f.Path)
		}
		if err != nil {
			return nil, err
		}
		changes = append(changes, more...)
	}
	for i := range changes {
		changes[i].Follow(nil, home.Serve, now)
	}
	if len(changes) > 0 {
		files[ChangesName], err = EncodeChanges(changes)
	}
	return files, err
}
