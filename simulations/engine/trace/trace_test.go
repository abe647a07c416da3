package trace

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/simulations/engine/gpu"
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

// forms are ways to write the same three requests.
var forms = map[string]string{
	"clean":           "t_ms,in_tok,out_tok\n0,300,40\n1500,1200,30\n61000,10,5\n",
	"Azure 2023":      "TIMESTAMP,ContextTokens,GeneratedTokens\n2023-11-16 18:15:46.6805900,300,40\n2023-11-16 18:15:48.1805900,1200,30\n2023-11-16 18:16:47.6805900,10,5\n",
	"Azure 2024":      "TIMESTAMP,ContextTokens,GeneratedTokens\n2024-05-10 00:00:00+00:00,300,40\n2024-05-10 00:00:01.500000+00:00,1200,30\n2024-05-10T02:01:01+02:00,10,5\n",
	"Unix ms":         "t_ms,in_tok,out_tok\n1700000000123,300,40\n1700000001623,1200,30\n1700000061123,10,5\n",
	"Unix, no unit":   "time,prompt_tokens,completion_tokens\n1700000000.123,300,40\n1700000001.623,1200,30\n1700000061.123,10,5\n",
	"seconds":         "Out Tok ; In Tok; Time (s)\n40;300;0\n30;1.200;1,5\n5;10;61\n",
	"unit in cell":    "t\tin_tok\tout_tok\n0 ms\t300\t40\n1.5 s\t1200\t30\n61s\t10\t5\n",
	"spreadsheet":     "Requests,,\n,,\nT,IN_TOK,OUT_TOK,\nms,tokens,tokens\n\"0\",\"300\",\"40\",\n\n\"1,500\",\"1,200\",30.0\n6.1e4, 10, 5\nTotal,1510,75\n",
	"exact name wins": "time,t_ms,in_tok,out_tok\nnoon,0,300,40\nnoon,1500,1200,30\nnoon,61000,10,5\n",
	"Mooncake": `{"timestamp": 0, "input_length": 300, "output_length": 40, "hash_ids": [0]}
{"timestamp": 1500, "input_length": 1200, "output_length": 30, "hash_ids": [1, 2, 3]}

{"output_length": "5", "input_length": 10.0, "timestamp": 61000, "note": {"a": [1]}}`,
	"JSON array": `[{"t_ms": 0, "in_tok": 300, "out_tok": 40},
 {"t_ms": 1500, "in_tok": 1200, "out_tok": 30}, {"t_ms": 61000, "in_tok": 10, "out_tok": 5}]`,
}

func TestForms(t *testing.T) {
	want := []Request{{0, 300, 40}, {1500 * time.Millisecond, 1200, 30}, {61 * time.Second, 10, 5}}
	for name, text := range forms {
		got, err := read(strings.NewReader(text))
		if err != nil || !slices.Equal(got.Requests, want) || got.Warnings() != nil {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, want)
		}
	}
}

func TestUnsorted(t *testing.T) {
	got, err := read(strings.NewReader("t_ms,in_tok,out_tok,hash_ids\n5,600,1,\"[1, 2]\"\n4,100,1,[3]\n"))
	if err != nil {
		t.Fatal(err)
	}
	if got.Requests[0].Prompt != 100 || got.Prefixes(0, 0)[0].Tokens != 100 || len(got.Warnings()) != 1 || !strings.Contains(got.Warnings()[0], "line 3") {
		t.Errorf("got %+v", got)
	}
}

// sharedTokens returns the length of the longest prefix that two prompts have in common.
func sharedTokens(a, b []gpu.Prefix) (n int) {
	for _, p := range a {
		if slices.Contains(b, p) {
			n = p.Tokens
		}
	}
	return n
}

func TestPrefixes(t *testing.T) {
	for name, text := range map[string]string{
		"IDs": `{"timestamp": 0, "input_length": 2000, "output_length": 1, "hash_ids": [0, 1, 2, 3]}
			{"timestamp": 1, "input_length": 2100, "output_length": 1, "hash_ids": [0, 1, 2, 4, 5]}
			{"timestamp": 2, "input_length": 1000, "output_length": 1, "hash_ids": [0, 6]}
			{"timestamp": 3, "input_length": 1000, "output_length": 1, "hash_ids": [7, 1]}`,
		"summary": "t_ms,in_tok,out_tok,prefix_hit_blocks,first_block\n0,2000,1,0,0\n1,2100,1,3,0\n2,1000,1,1,0\n3,1000,1,0,7\n",
	} {
		got, err := read(strings.NewReader(text))
		if err != nil {
			t.Fatal(name, err)
		}
		first := got.Prefixes(0, 0)
		for i, want := range []int{2000, 3 * blockTokens, blockTokens, 0} {
			if n := sharedTokens(first, got.Prefixes(i, 0)); n != want {
				t.Errorf("%s: requests 0 and %d share %d tokens, want %d", name, i, n, want)
			}
		}
		if len(first) != 3 {
			t.Errorf("%s: blocks that always occur together were not merged: %v", name, first)
		}
		if n := sharedTokens(first, got.Prefixes(0, 1)); n != 0 {
			t.Errorf("%s: two rounds share %d tokens", name, n)
		}
	}
}

func TestMistakes(t *testing.T) {
	const head, object = "t_ms,in_tok,out_tok\n", `{"t_ms": 0, "in_tok": 600, "out_tok": 1`
	for text, want := range map[string]string{
		"1,2,3\n":                               "1: found no header",
		"Title\nt_ms,in_tok\n":                  "2: missing column out_tok",
		"t_s,time,in_tok,out_tok\n":             `1: "t_s" and "time" both mean t_ms`,
		head:                                    "1: trace must have at least two",
		head + "1,2,3\n1,2,3\n":                 "3: trace must have at least two",
		head + "1,2,3\n2,x,3\n":                 `3: in_tok: "x" is not a number`,
		head + "1,2,3\n2,3\n":                   `3: out_tok: "" is not a number`,
		head + "1,2,3\n2,000,3,4\n":             "3: the row has 4 cells and the header 3",
		head + "5,2,-3\n4,2,3\n":                `2: out_tok: "-3" must be a number`,
		head + "#N/A,2,3\n":                     `2: t_ms: "#N/A" is not a number`,
		head + "NaN,2,3\n":                      `2: t_ms: "NaN" is not a number`,
		head + "1e18,2,3\n":                     `2: t_ms: "1e18" is negative or too large`,
		head + "1.70001E+12,2,3\n":              `2: t_ms: "1.70001E+12" is a Unix time rounded by a spreadsheet`,
		head + "s,,\n1,2,3\n":                   `2: the unit "s" contradicts the header`,
		head + "01/02/2024 10:00:00,2,3":        `2: t_ms: "01/02/2024 10:00:00" is not an unambiguous date`,
		head + "1,2,3\n2024-01-01 10:00:00,2,3": "3: the times mix dates and numbers",
		"time,in_tok,out_tok\n5,2,3\n":          `2: time: the unit of "5" is unknown`,
		"t_ms;in_tok;out_tok\n5;1.200;3\n":      `2: in_tok: "1.200" may have a decimal mark`,
		object + "}\n\n" + object:               "3: the JSON ends early",
		"[" + object + "}":                      "1: the JSON ends early",
		object + "}\n" + object + ",}":          "2: invalid character",
		object + `, "in_tok": 5}`:               `1: "in_tok" and "in_tok" both mean in_tok`,
		object + `, "hash_ids": [1, 2, 3]}`:     "1: hash_ids has 3 IDs for a prompt of 2 blocks",
		object + `, "hash_ids": ["x", 2]}`:      `1: hash_ids: "x" is not a whole number`,
	} {
		if _, err := read(strings.NewReader(text)); err == nil || !strings.HasPrefix(err.Error(), "line "+want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
	if _, err := Read("nowhere.csv"); err == nil || !strings.Contains(err.Error(), "nowhere.csv") {
		t.Errorf("missing file: got error %v", err)
	}
}

func TestSizeLimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "sparse.csv")
	if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Truncate(path, maxSize+1)); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); !errors.Is(err, userfile.ErrTooLarge) {
		t.Errorf("got %v, want ErrTooLarge", err)
	}
}

func FuzzRead(f *testing.F) {
	for _, text := range forms {
		f.Add(text)
	}
	f.Add("t_ms,in_tok,out_tok,prefix_hit_blocks,first_block\n0,2000,1,0,0\n1,2100,1,3,0\n")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := read(strings.NewReader(text))
		if err != nil {
			return
		}
		for i, q := range got.Requests {
			if q.Prompt < 1 || q.Answer < 1 || got.Gap(i) < 0 {
				t.Errorf("request %d is %+v after %s", i, q, got.Gap(i))
			}
			shorter := 0
			for _, p := range got.Prefixes(i, 0) {
				if p.Tokens <= shorter || p.Tokens > q.Prompt {
					t.Errorf("request %d is %+v with prefixes %v", i, q, got.Prefixes(i, 0))
				}
				shorter = p.Tokens
			}
		}
	})
}

func BenchmarkRead(b *testing.B) {
	text := []byte("t_ms,in_tok,out_tok\n")
	for i := range 20_000 {
		text = fmt.Appendf(text, "%d,%d,%d\n", i*180, 100+i%4000, 10+i%300)
	}
	b.SetBytes(int64(len(text)))
	for b.Loop() {
		if _, err := read(bytes.NewReader(text)); err != nil {
			b.Fatal(err)
		}
	}
}
