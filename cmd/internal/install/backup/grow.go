package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/keysfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// ReadGrown returns the files with which the keys directory of rhumb init continues a lone gateway's fleet: its CA, its keys
// file and pepper if it has them, and the operator's copy of its changes.
func ReadGrown(from *home.Installation, now time.Time) (files map[string][]byte, err error) {
	if err := from.Check(); err != nil {
		return nil, err
	}
	store := from.Store()
	contents, err := store.Settle(now)
	if err != nil {
		return nil, err
	}
	files = map[string][]byte{}
	for _, file := range []string{store.Identity().FleetCert(), store.Identity().FleetKey()} {
		if files[filepath.Base(file)], err = os.ReadFile(file); err != nil {
			return nil, fmt.Errorf("the gateway's CA: %w", err)
		}
	}
	if home.IsFile(from.Pepper) {
		files[home.PepperName], err = os.ReadFile(from.Pepper)
	}
	changes := contents.InForce()
	if err == nil && len(changes) > 0 {
		files[ChangesName], err = EncodeChanges(changes)
	}
	keys, keysErr := keysfile.Open(from.Keys)
	if err := errors.Join(err, keysErr); err != nil {
		return nil, err
	}
	if home.IsFile(from.Keys) {
		files[home.KeysName] = keys.Copy(withdrawnKeys(keys, changes))
	}
	return files, store.NoteCopy(keys.Copy(nil))
}
