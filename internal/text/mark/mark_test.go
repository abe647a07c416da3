package mark

import (
	"slices"
	"testing"
)

func TestSplitFindsWhatNameHasMarked(t *testing.T) {
	got := Split(Name("big") + " would not survive losing " + Name("us"))
	got = slices.DeleteFunc(got, func(p Part) bool { return p.Text == "" })
	if want := []Part{{"big", true}, {" would not survive losing ", false}, {"us", true}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestANameCannotEndItsMarkOrControlATerminal(t *testing.T) {
	for name, want := range map[string]string{"a`b": `"a\x60b"`, "\x1b[2J": `"\x1b[2J"`, "": `""`, "zoë b": "`zoë b`"} {
		if got := Name(name); got != want {
			t.Errorf("%q: got %s, want %s", name, got, want)
		}
	}
}

func TestListCountsWhatItLeavesOut(t *testing.T) {
	names := []string{"a", "b", "c", "d", "e"}
	for count, want := range map[int]string{0: "", 1: "`a`", 2: "`a` and `b`", 4: "`a`, `b`, `c` and `d`", 5: "`a`, `b`, `c` and 2 more"} {
		if got := List(names[:count]); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
