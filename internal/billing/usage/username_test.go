package usage

import (
	"strings"
	"testing"
)

func TestOrdinaryNamesStay(t *testing.T) {
	for _, name := range []string{"", "ann+x@example.com", "Zoë Ng", "山田\u3000太郎", strings.Repeat("a", maxName)} {
		if got := UserName(" " + name); got != name {
			t.Errorf("got %q, want %q", got, name)
		}
	}
}

func FuzzName(f *testing.F) {
	for _, sent := range []string{"ann", OtherUsers, UnnamedUser, "a\x00b", "\x1b[2J", "\xff", "a\u202eb", "a" + strings.Repeat("é", maxName)} {
		f.Add(sent)
	}
	f.Fuzz(func(t *testing.T, sent string) {
		name := UserName(sent)
		if len(name) > maxName || strings.ContainsFunc(name, isUnprintable) || name == OtherUsers || name == UnnamedUser {
			t.Errorf("%q became %q", sent, name)
		}
		if UserName(name) != name {
			t.Errorf("another region would rename %q", name)
		}
		if UserName(sent+"a") == UserName(sent+"b") {
			t.Errorf("two users that begin with %q have one name", sent)
		}
	})
}
