package changeset

import (
	"encoding/json"
	"reflect"
	"strings"
	"testing"
)

func TestLineIsReadAsPackageJSONReadsIt(t *testing.T) {
	text, err := json.Marshal(Batch{Certs: [][]byte{{1}, {2}}, Changes: []Signed{{[]byte("{}"), []byte{3}, 1}, {[]byte{0xff, 0xff}, []byte{4}, 0}}})
	if err != nil {
		t.Fatal(err)
	}
	written := string(text)
	_, changes, _ := strings.Cut(written, `"changes":[`)
	if signed, ok := cutSigned([]byte(changes)); !ok || len(signed) != 2 {
		t.Errorf("the written form is not cut up directly: %s", written)
	}
	lines := []string{written, written + " ", strings.ReplaceAll(written, "/", `\/`), strings.ReplaceAll(written, `"cert":0`, `"cert":0,"later":1`)}
	for size := range written {
		lines = append(lines, written[:size], written[:size]+written[size+1:])
	}
	for _, line := range lines {
		var want Batch
		wantErr := json.Unmarshal([]byte(line), &want)
		got, err := parseBatch([]byte(line))
		if (err == nil) != (wantErr == nil) || err == nil && len(got.Changes) > 0 && !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v; want %v, %v", line, got, err, want, wantErr)
		}
	}
}
