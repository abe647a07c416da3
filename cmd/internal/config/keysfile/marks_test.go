package keysfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestMarksOutlastLaterEditsInAnyLayout(t *testing.T) {
	for _, text := range []string{
		"# mine\nkeys:\n- {id: a, sha256: HASH}\n",
		`{"keys": [{"id": "a", "sha256": "HASH"}]}`,
		"---\nx-slow: &slow {rate: 1}\nkeys:\n- {<<: *slow, id: a, sha256: HASH}\n",
	} {
		path := filepath.Join(t.TempDir(), "keys.yaml")
		err := errors.Join(
			os.WriteFile(path, []byte(strings.Replace(text, "HASH", "ab"+strings.Repeat("0", 62), 1)), 0o600),
			Remove(path, "a"), Append(path, keyring.Key{ID: "b", Hash: [keyring.HashSize]byte{2}}), Remove(path, "b"),
		)
		v, openErr := Open(path)
		if err != nil || openErr != nil {
			t.Fatalf("%q: %v, %v", text, err, openErr)
		}
		if used := v.Used(); len(used) != 3 || !used[MarkOfID("a")] || !used[MarkOfToken([keyring.HashSize]byte{0xab})] {
			t.Errorf("%q became:\n%s", text, v.text)
		}
	}
}
