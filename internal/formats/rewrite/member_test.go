package rewrite

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestWithFirstMember(t *testing.T) {
	for object, want := range map[string]string{`{"a":{}}`: `{"k":"v","a":{}}`, " \n{ \"a\":1} ": "{\"k\":\"v\", \n \"a\":1} "} {
		open := func() io.Reader { return WithFirstMember(io.NopCloser(strings.NewReader(object)), "k", "v") }
		if err := iotest.TestReader(open(), []byte(want)); err != nil {
			t.Error(err)
		}
		var copied strings.Builder
		if n, err := io.Copy(&copied, open()); copied.String() != want || n != int64(len(object))+MemberSize("k", "v") || err != nil {
			t.Errorf("%q was copied as %q, %d, %v", object, &copied, n, err)
		}
	}
}
