package keysfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestParseExpiry(t *testing.T) {
	want := time.Date(2030, 1, 31, 0, 0, 0, 0, time.UTC)
	for _, text := range []string{"2030-01-31", "2030-01-31T02:00:00+02:00", "2030-01-31 00:00:00Z", "2030-01-31T02:00:00+0200"} {
		if got, ok := ParseExpiry(text); !ok || !got.Equal(want) {
			t.Errorf("ParseExpiry(%q) = %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "01/02/2030", "2030-01-31T18:00:00", "0001-01-01"} {
		if got, ok := ParseExpiry(text); ok {
			t.Errorf("ParseExpiry(%q) = %v, want a refusal", text, got)
		}
	}
}

func TestUpdateKeepsCommentsAndOverridesInheritedSettings(t *testing.T) {
	file, hash := filepath.Join(t.TempDir(), "keys.yaml"), strings.Repeat("ab", keyring.HashSize)
	text := "keys:\n  - &first\n    id: a\n    hash: " + hash + "\n    rate: 5 # agreed with sales\n  - {<<: *first, id: b}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	join := func(k *keyring.Key) error { k.Team = "lab"; return nil }
	if Update(file, "a", join) == nil {
		t.Error("the change was passed on to another key")
	}
	if err := errors.Join(Update(file, "b", func(k *keyring.Key) error { k.Rate = 0; return nil }), Update(file, "a", join)); err != nil {
		t.Fatal(err)
	}
	keys, err := Load(file)
	got, _ := os.ReadFile(file)
	if err != nil || keys[0].Team != "lab" || keys[1].Rate != 0 || !strings.Contains(string(got), "# agreed with sales") {
		t.Errorf("%v:\n%s", err, got)
	}
}
