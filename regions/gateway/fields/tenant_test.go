package fields

import (
	"encoding/json"
	"io"
	"reflect"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
	"github.com/rhumb-lb/rhumb/regions/gateway/tenant"
)

// pieces is a body that is written in pieces of a given size.
type pieces struct {
	text string
	size int64
}

func (p pieces) Length() int64 { return int64(len(p.text)) }

func (p pieces) WriteRange(w io.Writer, start, end int64) error {
	for ; start < end; start += p.size {
		if _, err := io.WriteString(w, p.text[start:min(start+p.size, end)]); err != nil {
			return err
		}
	}
	return nil
}

var red = tenant.Root([32]byte{1}).Of("red")

// ownedBy returns the body that an engine gets.
func ownedBy(secret tenant.Secret, body pieces) (string, error) {
	r := Request{Labels: secret, Allows: func(name string, _ Kind) bool { return name == "routing_key" }}
	var o peek.Object
	if err := r.ScanJSON(body, &o); err != nil {
		return "", err
	}
	if !o.Enough() {
		return "", io.ErrUnexpectedEOF
	}
	var out strings.Builder
	err := r.WriteEdited(&out, body)
	return out.String(), err
}

// In the first text of each pair, "P-" stands for nothing, and in the second for the tenant's prefix.
var namedState = [][2]string{
	{`{"messages":[{"content":[{"type":"text","text":"\"uuid\":1"},{"uuid":"P-a","image_url":null},{"uuid":"P-"}]}]}`},
	{`{"messages":[[{"content":[{"\u0075uid":"P-\u0061","uuid":"P-b"}]}]]}`},
	{`{"input":[{"content":[{"uuid":"P-a"}]},{"output":[{"uuid":"P-b"}]}],"previous_input_messages":[{"content":[{"uuid":"P-c"}]}]}`},
	{`{"query":{"content":[{"uuid":"P-a"}]},"documents":[{"content":[{"uuid":"P-b"}]}],"content_parts":[{"uuid":"P-c"}]}`},
	{`{"session_id":"P-a","vllm_xargs":{"session_id":"P-b"},"extra_body":{"messages":[{"content":[{"uuid":"P-c"}]}]},"conversation_id":"P-d"}`},
	{`{"content":[{"uuid": 7 },{"uuid":{"uuid":["a"]}},{"uuid":null}]}`, `{"content":[{"uuid": "P-7"},{"uuid":"P-{\"uuid\":[\"a\"]}"},{"uuid":null}]}`},
	{`{"content":[{"image_url":{"url":"u","content_hash":"sha256:1"}}]}`, `{"content":[{"image_url":{"url":"u","content_hash":null}}]}`},
	{`{"rid":{"content":[{"uuid":"a"}]},"mm_hashes":["a"],"content":[{"uuid":"b"}]}`, `{"content":[{"uuid":"P-b"}]}`},
	// These name nothing in an engine, or are allowed.
	{`{"uuid":"a","session_id":"","routing_key":"a","documents":[{"uuid":"a"}],"messages":[{"uuid":"a","content":"a"},{"x":[{"uuid":"a"}]}]}`},
	{`{"tools":[{"input_schema":{"properties":{"uuid":{},"content":{"x":{"uuid":1}}}},"input_examples":[{"uuid":"a"}]}]}`},
	{`{"messages":[{"content":[{"input":{"uuid":"a","content_hash":"a","content":[{"uuid":"a"}]}}]}]}`},
}

func TestNamesOfStateBecomeTheTenantsOwn(t *testing.T) {
	for _, pair := range namedState {
		if pair[1] == "" {
			pair[1] = pair[0]
		}
		sent, want := strings.ReplaceAll(pair[0], "P-", ""), strings.ReplaceAll(pair[1], "P-", red.Prefix())
		for _, size := range []int64{1, 5, 1000} {
			if got, err := ownedBy(red, pieces{sent, size}); got != want || err != nil {
				t.Errorf("in pieces of %d, %s became\n%s, %v; want\n%s", size, sent, got, err, want)
			}
		}
		if again, err := ownedBy(red, pieces{want, 1000}); again != want || err != nil {
			t.Errorf("in a second region, %s became %s, %v", want, again, err)
		}
	}
}

func TestAnotherTenantsPrefixIsNoWayToItsMedia(t *testing.T) {
	blue := tenant.Root([32]byte{1}).Of("blue")
	got, _ := ownedBy(blue, pieces{`{"content":[{"uuid":"` + red.Prefix() + `a"}]}`, 1000})
	if !strings.Contains(got, `"`+blue.Prefix()+red.Prefix()) {
		t.Errorf("got %s", got)
	}
}

func TestNamesOfMediaAreBounded(t *testing.T) {
	for _, parts := range []string{strings.Repeat(`{"uuid":1},`, maxMedia+1), `{"uuid":"` + strings.Repeat("a", maxName) + `"},`} {
		if _, err := ownedBy(red, pieces{`{"content":[` + parts + `{}]}`, 1000}); err == nil {
			t.Errorf("%.30s was accepted", parts)
		}
	}
}

// mediaNames returns what vLLM would take for the names of a chat's media.
func mediaNames(body string) (names []any) {
	var chat map[string]any
	_ = json.Unmarshal([]byte(body), &chat) // then there are none
	messages, _ := chat["messages"].([]any)
	for _, message := range messages {
		members, _ := message.(map[string]any)
		parts, _ := members["content"].([]any)
		for _, part := range parts {
			if members, _ := part.(map[string]any); members["uuid"] != nil {
				names = append(names, members["uuid"])
			}
		}
	}
	return names
}

func FuzzNoMediaKeepsItsName(f *testing.F) {
	for _, pair := range namedState {
		f.Add(pair[0], uint8(2))
	}
	f.Fuzz(func(t *testing.T, body string, size uint8) {
		got, err := ownedBy(red, pieces{body, int64(size) + 1})
		if err != nil || !json.Valid([]byte(body)) {
			return
		}
		again, _ := ownedBy(red, pieces{got, 1000})
		if !json.Valid([]byte(got)) || !reflect.DeepEqual(mediaNames(again), mediaNames(got)) {
			t.Fatalf("got %s, and then %s", got, again)
		}
		for _, name := range mediaNames(got) {
			if text, _ := name.(string); !strings.HasPrefix(text, red.Prefix()) {
				t.Fatalf("the name %v passed in %s", name, got)
			}
		}
	})
}
