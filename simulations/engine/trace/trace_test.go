package trace

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "trace.csv")
	text := "blocks,t_ms,in_tok,out_tok\n1,100,40,6\n2,100,30,0\n3,1100,10,4\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	got, err := Read(path)
	want := []Request{{100 * time.Millisecond, 40, 6}, {100 * time.Millisecond, 30, 1}, {1100 * time.Millisecond, 10, 4}}
	if err != nil || !slices.Equal(got.Requests, want) {
		t.Fatalf("%v, %v; want %v", got, err, want)
	}
	if got.Every() != 500*time.Millisecond || got.Gap(0) != 500*time.Millisecond || got.Gap(1) != 0 || got.Gap(2) != time.Second {
		t.Errorf("every %s, gaps %s, %s, %s", got.Every(), got.Gap(0), got.Gap(1), got.Gap(2))
	}
	if in, out := got.Mean(); int(in) != 26 || int(out) != 3 {
		t.Errorf("means of %g and %g tokens", in, out)
	}
}

func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"":                                     "1: read CSV header",
		"t_ms,in_tok\n":                        "1: missing column out_tok",
		"t_ms,in_tok,out_tok\n":                "1: trace must have at least two",
		"t_ms,in_tok,out_tok\n1,2,3\n1,2,3\n":  "3: trace must have at least two",
		"t_ms,in_tok,out_tok\n1,2,3\n2,x,3\n":  `3: in_tok: "x" must be a number`,
		"t_ms,in_tok,out_tok\n1,2,3\n2,3\n":    "3: wrong number of fields",
		"t_ms,in_tok,out_tok\n5,2,3\n4,2,3\n":  "3: request is earlier than the previous one",
		"t_ms,in_tok,out_tok\n5,2,-3\n4,2,3\n": `2: out_tok: "-3" must be a number`,
		"t_ms,in_tok,out_tok\nNaN,2,3\n":       `2: t_ms: "NaN" must be a number`,
	} {
		if _, err := read(strings.NewReader(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
	if _, err := Read("nowhere.csv"); err == nil || !strings.Contains(err.Error(), "nowhere.csv") {
		t.Errorf("missing file: got error %v", err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add("t_ms,in_tok,out_tok\n0,374,44\n4315,396,109\n")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := read(strings.NewReader(text))
		if err != nil {
			return
		}
		for i, q := range got.Requests {
			if q.Prompt < 1 || q.Answer < 1 || got.Gap(i) < 0 {
				t.Errorf("%q: request %d is %+v after %s", text, i, q, got.Gap(i))
			}
		}
	})
}
