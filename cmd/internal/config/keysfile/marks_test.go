package keysfile

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestMarksOutlastACopyAndANewKeyInAnyLayout(t *testing.T) {
	for _, text := range []string{
		"# mine\nkeys:\n- {id: a, sha256: HASH}\n",
		`{"keys": [{"id": "a", "sha256": "HASH"}]}`,
		"---\nx-slow: &slow {rate: 1}\nkeys:\n- {<<: *slow, id: a, sha256: HASH}\n",
	} {
		path := filepath.Join(t.TempDir(), "keys.yaml")
		write(t, path, strings.Replace(text, "HASH", "ab"+strings.Repeat("0", 62), 1), 0o600)
		v, err := Open(path)
		if err != nil {
			t.Fatal(err)
		}
		write(t, path, string(v.Copy(map[string]*keyring.Key{"a": nil})), 0o600)
		if err := Append(path, key("b")); err != nil {
			t.Fatal(err)
		}
		if v, err = Open(path); err != nil || len(v.Keys) != 1 {
			t.Fatalf("%q: %+v, %v", text, v, err)
		}
		if used := v.Used(); len(used) != 2 || !used[MarkOfID("a")] || !used[MarkOfToken([keyring.HashSize]byte{0xab})] {
			t.Errorf("%q became:\n%s", text, v.text)
		}
	}
}

func TestFindSeesAnIDInAnySpelling(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.yaml")
	for spelling, want := range map[string]bool{`alice`: true, `"a\x6cice"`: true, `alice-2`: false, `bob`: false} {
		write(t, path, "keys: [{id: "+spelling+", sha256: "+strings.Repeat("ab", keyring.HashSize)+"}]", 0o600)
		if k, err := Find(path, "alice"); err != nil || (k != nil) != want {
			t.Errorf("%s: got %v, %v", spelling, k, err)
		}
	}
}
