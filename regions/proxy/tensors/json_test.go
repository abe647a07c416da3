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
	return !slices.ContainsFunc(got, isExtra)
}

func sameTensor(got tensorMembers, want rawObject) bool {
	return bytes.Equal(got.name, want["name"]) && bytes.Equal(got.datatype, want["datatype"]) && bytes.Equal(got.shape, want["shape"]) &&
		bytes.Equal(got.parameters, want["parameters"]) && bytes.Equal(got.data, want["data"])
}

// listTensors returns the elements of a list of objects and nulls, or nil for any other value.
func listTensors(value []byte) (list []tensorMembers) {
	end := walkList(value, 0, func(at int) int {
		t, end := nextTensor(value, at)
		list = append(list, t)
		return end
	})
	if end < 0 {
		return nil
	}
	return list
}

func FuzzJSONMatchesTheStandardLibrary(f *testing.F) {
	for _, seed := range []string{
		` { } `, `null`, `{"a":1,}`, `{,"a":1}`, `{1:1}`, `{"a":1 "b":2}`, `{"a":1}x`, `{"a"`, `{"a":1,"\u0061":2,"A":3}`,
		`{"a":[ {"b":1} , null ],"b":[{},1],"c":[],"d":[[ "]x[" ]],"e":["a","b"],"f":[1e999],"g":"\n\ud800","h":[[],"a"]}`,
		`{"a":[{"name":"x","n\u0061me":"y","datatype":1,"shape":[1],"parameters":{},"data":[false,"a"]},null]}`, `{"a":[1,]}`,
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
			if got, want := listTensors(m.value), decode[[]rawObject](m.value); !slices.EqualFunc(got, want, sameTensor) {
				t.Errorf("tensors %q, want %q", got, want)
			}
			if got, want := unquote(m.value), decode[string](m.value); string(got) != want {
				t.Errorf("string %q, want %q", got, want)
			}
			var got, want Values
			tensor{&got, promptID}.addData(m.value)
			tensor{&want, promptID}.addDecoded(decode[any](m.value))
			if !reflect.DeepEqual(got, want) {
				t.Errorf("data %+v, want %+v", got, want)
			}
		}
	})
}

func TestUnreadTensorsAreNotCopied(t *testing.T) {
	body := []byte(`{"inputs":[{"name":"image","data":[1,2,3]},{"name":"mask","data":["a"]}]}`)
	if n := testing.AllocsPerRun(10, func() { FromInfer(body, 0, "inputs") }); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
