package tensors

import (
	"bytes"
	"encoding/json"
	"reflect"
	"slices"
	"testing"
)

type rawObject = map[string]json.RawMessage

func sameMembers(got object, want rawObject) bool {
	for key, value := range want {
		if !bytes.Equal(got.get(key), value) {
			return false
		}
	}
	isExtra := func(m objectMember) bool { return want[string(m.key)] == nil }
	return (got == nil) == (want == nil) && !slices.ContainsFunc(got, isExtra)
}

func FuzzJSONMatchesTheStandardLibrary(f *testing.F) {
	for _, seed := range []string{
		` { } `, `null`, `{"a":1,}`, `{,"a":1}`, `{1:1}`, `{"a":1 "b":2}`, `{"a":1}x`, `{"a"`, `{"a":1,"\u0061":2,"A":3}`,
		`{"a":[ {"b":1} , null ],"b":[{},1],"c":[],"d":[[ "]x[" ]],"e":["a","b"],"f":[1e999],"g":"\n\ud800","h":[[],"a"]}`,
		"{\"\xff\":\"\xff\"}", `{"a":-0,"b":1.0,"c":1e2,"d":99999999999999999999,"e":"1"}`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		if bytes.Count(text, []byte("["))+bytes.Count(text, []byte("{")) >= 1000 {
			t.Skip("jsontext allows less nesting")
		}
		members := parseObject(text)
		if want := decode[rawObject](text); !sameMembers(members, want) {
			t.Fatalf("members %q, want %q", members, want)
		}
		for _, m := range members {
			if got, want := parseObjects(m.value), decode[[]rawObject](m.value); !slices.EqualFunc(got, want, sameMembers) {
				t.Errorf("objects %q, want %q", got, want)
			}
			if got, want := unquote(m.value), decode[string](m.value); string(got) != want {
				t.Errorf("string %q, want %q", got, want)
			}
			if got, want := appendData(nil, m.value), appendElements(nil, decode[any](m.value)); !reflect.DeepEqual(got, want) {
				t.Errorf("data %q, want %q", got, want)
			}
		}
	})
}

func TestUnreadTensorsAreNotCopied(t *testing.T) {
	body := []byte(`{"inputs":[{"name":"image","data":[1,2,3]}]}`)
	data := parseObjects(parseObject(body).get("inputs"))[0].get("data")
	if &data[0] != &body[bytes.Index(body, []byte("[1,2,3]"))] {
		t.Errorf("%s is not a part of the body", data)
	}
}
