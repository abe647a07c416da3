package recent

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
	send := func(after time.Duration, body string) []string {
		now = now.Add(after)
		f.Sample(now, func() *io.SectionReader { return io.NewSectionReader(strings.NewReader(body), 0, int64(len(body))) })
		return f.Names()
	}
	send(0, `{"model":"m","messages":[{"role":"user"}],"seed":1,"stop":null,"not a name":1}`)
	if got := send(time.Millisecond, `{"early":1}`); !slices.Equal(got, []string{"seed"}) {
		t.Errorf("got %v", got)
	}
	for i := range 100 {
		send(time.Second, fmt.Sprintf(`{"junk%d":1}`, i))
	}
	if got := send(time.Second, `{"top_k":1}`); len(got) != maxFields+1 || !slices.Contains(got, "top_k") {
		t.Errorf("after a flood: %v", got)
	}
	if got := send(2*fieldsKept, `{"later":1}`); !slices.Equal(got, []string{"later"}) {
		t.Errorf("after two days: %v", got)
	}
}
