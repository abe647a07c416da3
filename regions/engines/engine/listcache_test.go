package engine

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// vllmList returns a list like vLLM's at the given time.
func vllmList(now int, names ...string) string {
	var entries []string
	for _, name := range names {
		entries = append(entries, fmt.Sprintf(`{"id":%q,"created":%d,"owned_by":"vllm","max_model_len":4096,`+
			`"permission":[{"id":"modelperm-%016x","created":%[2]d,"allow_view":true}]}`, name, 1_800_000_000+now, now*0xabcdef))
	}
	return `{"object":"list","data":[` + strings.Join(entries, ",") + `]}`
}

func TestListCache(t *testing.T) {
	spaced := strings.NewReplacer(`":`, `": `, `,`, `, `).Replace
	for name, c := range map[string]struct {
		first, second string
		same          bool
	}{
		"later":                 {vllmList(1, "a", "b"), vllmList(22, "a", "b"), true},
		"later, with spaces":    {spaced(vllmList(1, "a", "b")), spaced(vllmList(22, "a", "b")), true},
		"a name of like length": {vllmList(1, "a", "b"), vllmList(22, "a", "c"), false},
		"another order":         {vllmList(1, "a", "b", "c"), vllmList(1, "a", "c", "b"), false},
		"one fewer":             {vllmList(1, "a", "b"), vllmList(1, "a"), false},
		"named like an ID":      {vllmList(1, "modelperm-a"), vllmList(1, "modelperm-b"), false},
		"another context":       {vllmList(1, "a"), strings.Replace(vllmList(1, "a"), "4096", "8192", 1), false},
	} {
		first, err := (*ListCache)(nil).Update([]byte(c.first))
		if err != nil {
			t.Fatal(err)
		}
		second, err := first.Update([]byte(c.second))
		want, _ := ParseModels([]byte(c.second))
		if err != nil || (second == first) != c.same || !reflect.DeepEqual(second.List(), want) {
			t.Errorf("%s: cached = %v, want %v; got %+v, %v", name, second == first, c.same, second, err)
		}
	}
}

func FuzzListCache(f *testing.F) {
	f.Add([]byte(vllmList(1, "a", "b")))
	f.Add([]byte(`{"data":[],"created":"created":1}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		first, err := new(ListCache).Update(body)
		if err != nil {
			return
		}
		if again, err := first.Update(body); again != first || err != nil {
			t.Errorf("the same list was parsed again: %v", err)
		}
	})
}
