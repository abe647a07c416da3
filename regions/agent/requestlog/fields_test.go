package requestlog

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestFieldsAreSampledAndBounded(t *testing.T) {
	var f Fields
	now := time.Unix(1, 0)
	key := "flooder"
	send := func(after time.Duration, body string) []string {
		now = now.Add(after)
		f.Sample(now, key, func() *io.SectionReader { return io.NewSectionReader(strings.NewReader(body), 0, int64(len(body))) })
		return f.Names()
	}
	send(0, `{"model":"m","messages":[{"role":"user"}],"seed":1,"stop":null,"not a name":1}`)
	if got := send(time.Millisecond, `{"early":1}`); !slices.Equal(got, []string{"seed"}) {
		t.Errorf("got %v", got)
	}
	for i := range 100 {
		send(time.Second, fmt.Sprintf(`{"junk%d":1}`, i))
	}
	key = "other"
	if got := send(time.Second, `{"rare":1}`); len(got) != maxOfKey+2 || !slices.Contains(got, "rare") {
		t.Errorf("after one key's flood: %v", got)
	}
	for i := range 100 {
		key = fmt.Sprint("key", i)
		send(time.Second, fmt.Sprintf(`{"more%d":1}`, i))
	}
	if got := send(time.Second, `{"top_k":1}`); len(got) != maxFields+2 || !slices.Contains(got, "top_k") {
		t.Errorf("after a flood: %v", got)
	}
	if got := send(2*fieldsKept, `{"later":1}`); !slices.Equal(got, []string{"later"}) {
		t.Errorf("after two days: %v", got)
	}
}
