package enduser

import (
	"strings"
	"testing"
)

func TestOrdinaryNamesStay(t *testing.T) {
	for _, name := range []string{"", "ann+x@example.com", "Zoë Ng", "山田\u3000太郎", strings.Repeat("a", maxName)} {
		if got := Name(" " + name); got != name {
			t.Errorf("got %q, want %q", got, name)
		}
	}
}

func FuzzName(f *testing.F) {
	for _, sent := range []string{"ann", Other, Unnamed, "a\x00b", "\x1b[2J", "\xff", "a\u202eb", "a" + strings.Repeat("é", maxName)} {
		f.Add(sent)
	}
	f.Fuzz(func(t *testing.T, sent string) {
		name := Name(sent)
		if len(name) > maxName || strings.ContainsFunc(name, isUnprintable) || name == Other || name == Unnamed {
			t.Errorf("%q became %q", sent, name)
		}
		if Name(name) != name {
			t.Errorf("another region would rename %q", name)
		}
		if Name(sent+"a") == Name(sent+"b") {
			t.Errorf("two users that begin with %q have one name", sent)
		}
	})
}
