package fields

import (
	"strings"
	"testing"
)

func TestNormalize(t *testing.T) {
	for body, want := range map[string]string{
		`{"Model":"m", "Messages" : [{"Role":"user"}],"Other":1}`: `{"model":"m","messages":[{"Role":"user"}],"Other":1}`,
		"{\"tools\": [1],\n \"x\":1, \"x\":2,\"tools\":[1]\n}":    "{\"tools\": [1],\n \"x\":1, \"x\":2}",
		byteOrderMark + `{"Model":"m","MODEL":"m","N":1}`:         byteOrderMark + `{"model":"m","n":1}`,
		`{"model":"a","Model":"b"}`:                               `the body has "model" twice, with different values; send it once`,
		`{"prompt":"a","prompt":"a "}`:                            `the body has "prompt" twice, with different values; send it once`,
		`{"n":1` + strings.Repeat(`,"n":1`, maxEdits) + `}`:       `{"n":1}`,
		`{"n":1` + strings.Repeat(`,"n":1`, maxEdits+1) + `}`:     "the body repeats fields too often; send each once",
	} {
		var got strings.Builder
		if err := Normalize(&got, chunked(body), nil); err != nil {
			got.Reset()
			got.WriteString(err.Error())
		}
		if got.String() != want {
			t.Errorf("%.80s: got %s, want %s", body, &got, want)
		}
	}
}
