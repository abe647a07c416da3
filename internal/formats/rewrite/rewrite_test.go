package rewrite

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"mime/multipart"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// edit passes text through a JSON editor in pieces of the given size.
func edit(t *testing.T, text string, size int) string {
	t.Helper()
	var out strings.Builder
	j := JSON{To: &out, Edits: []Edit{{Key: "id", Replace: strings.ToUpper}, {Parent: "response", Key: "id", Replace: strings.ToUpper}}}
	for piece := range slices.Chunk([]byte(text), size) {
		if n, err := j.Write(piece); n != len(piece) || err != nil {
			t.Fatalf("Write of %d bytes = %d, %v", len(piece), n, err)
		}
	}
	return out.String()
}

func TestJSON(t *testing.T) {
	long := strings.Repeat("x", 2*maxText)
	// Each case is the expected output. Its input is the same text in lower case.
	for _, want := range []string{
		`{"id":"A"}`,
		` { "n" : 1.50 , "id" :	"A" , "id":"B" } `,
		`{"\u0069d":"A\"\\"}`,
		`{"id":null,"a":"a"}`,
		`{"id":["a"],"b":{"id":"a"},"c":[{"id":"a"}],"d":["id","a"]}`,
		`{"text":"\"id\":\"a\" }\\","id":"A"}`,
		`{"response":{"output":[{"id":"a"}],"metadata":{"id":"a"},"id":"A"},"item":{"id":"a"}}`,
		"event: x\n: a \"comment\ndata: {\"response\":{\"id\":\"A\"}}\n\ndata: [done]\n\ndata: {\"id\":\"B\"}\n\n",
		`{"` + long + `":"a","id":"` + long + `","id":"A"}`,
	} {
		for _, size := range []int{1, 3, 1 << 20} {
			if got := edit(t, strings.ToLower(want), size); got != want {
				t.Errorf("in pieces of %d: got %.200s, want %.200s", size, got, want)
			}
		}
	}
}

func TestJSONDoesNotAllocateForOtherMembers(t *testing.T) {
	j := JSON{To: io.Discard, Edits: []Edit{{Key: "id", Replace: strings.ToUpper}}}
	event := []byte("event: delta\ndata: {\"item_id\":\"m\",\"delta\":\"a\\nb\"}\n\n")
	if n := testing.AllocsPerRun(10, func() { _, _ = j.Write(event) }); n > 0 {
		t.Errorf("%v allocations per event", n)
	}
}

// FuzzJSON compares the editor with the same edit made by encoding/json.
func FuzzJSON(f *testing.F) {
	f.Add(`{"a":[{"id":"x"}],"i\u0064":"y\n","response":{"id":"z"}}`, uint8(2))
	f.Fuzz(func(t *testing.T, text string, size uint8) {
		out := edit(t, text, int(size)+1)
		var want, got map[string]any
		if json.Unmarshal([]byte(text), &want) != nil || len(text) > maxText {
			return
		}
		response, _ := want["response"].(map[string]any)
		for _, object := range []map[string]any{want, response} {
			if id, ok := object["id"].(string); ok {
				object["id"] = strings.ToUpper(id)
			}
		}
		if err := json.Unmarshal([]byte(out), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s became %s (%v)", text, out, err)
		}
	})
}

func frame(content string) string {
	return string(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(content)))) + content
}

func TestMessages(t *testing.T) {
	const old, renamed = "\x0a\x04chat", "\x0a\x05llama\x12\x012"
	for _, tt := range []struct {
		in, out string
		err     error
	}{
		{frame(old) + frame(old+"\x1a\x01q"), frame(renamed) + frame(renamed+"\x1a\x01q"), nil},
		{frame(old) + frame("\x1a\x01q"+old), frame(renamed), errNameNotFirst},
		{frame(""), "", errNameNotFirst},
		{frame(old)[:3], "", errTruncated},
		{frame(old)[:5], "", errTruncated},
	} {
		out, err := io.ReadAll(iotest.OneByteReader(Messages(iotest.DataErrReader(strings.NewReader(tt.in)), "chat", "llama", "2")))
		if string(out) != tt.out || !errors.Is(err, tt.err) {
			t.Errorf("%q: got %q, %v; want %q, %v", tt.in, out, err, tt.out, tt.err)
		}
	}
}

// FuzzMessages checks that renaming can be undone.
func FuzzMessages(f *testing.F) {
	f.Add([]byte(frame("\x0a\x01a\x1a\x01q") + frame("\x0a\x01a")))
	f.Fuzz(func(t *testing.T, in []byte) {
		out, err := io.ReadAll(Messages(Messages(bytes.NewReader(in), "a", "llama", ""), "llama", "a", ""))
		if err == nil && !bytes.Equal(out, in) {
			t.Errorf("%q became %q", in, out)
		}
	})
}

func TestForm(t *testing.T) {
	form := func(model string) string {
		var b strings.Builder
		w := multipart.NewWriter(&b)
		if err := errors.Join(w.SetBoundary("b"), w.WriteField("file", "\x00chat\r\n"), w.WriteField("model", model), w.Close()); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	var out strings.Builder
	if err := Form(&out, strings.NewReader(form("chat")), "b", "llama"); err != nil || out.String() != form("llama") {
		t.Errorf("got %q, %v; want %q", out.String(), err, form("llama"))
	}
}
