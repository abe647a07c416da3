package peek_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"mime/multipart"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// FuzzScalars compares the values reported for a body fed byte by byte with encoding/json's.
func FuzzScalars(f *testing.F) {
	f.Add(`{"inputs":[{"parameters":{"a":1}}],"parameters":{"sequence_id":18446744073709551615,"s":true,"o":{"x":1}},"id":"\u00e9","n":null}`)
	f.Add(`{"parameters":["a",1],"model":-1.5e3,"other":{"a":""},"store":false}`)
	f.Fuzz(func(t *testing.T, text string) {
		var object map[string]any
		d := json.NewDecoder(strings.NewReader(text))
		d.UseNumber()
		if len(text) > 200 || !utf8.ValidString(text) || d.Decode(&object) != nil || object == nil {
			return
		}
		want, got := map[[2]string]bool{}, map[[2]string]bool{}
		parameters, _ := object["parameters"].(map[string]any)
		for _, members := range []map[string]any{object, parameters} {
			for key, value := range members {
				switch value.(type) {
				case string, bool, json.Number:
					want[[2]string{key, fmt.Sprint(value)}] = true
				}
				if len(key) > 20 {
					return
				}
			}
		}
		body, _ := json.Marshal(object) // without duplicate keys
		o := peek.Object{Triton: true, Scalar: func(key, value string) { got[[2]string{key, value}] = true }}
		for i := range body {
			if _, err := o.Write(body[i : i+1]); err != nil {
				t.Fatal(err)
			}
		}
		if !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func form(dispositionsAndValues ...string) (body string) {
	for s := dispositionsAndValues; len(s) > 0; s = s[2:] {
		body += "--b\r\nContent-Disposition: form-data; " + s[0] + "\r\n\r\n" + s[1] + "\r\n"
	}
	return body + "--b--\r\n"
}

func TestReadForm(t *testing.T) {
	good := form("name=file; filename*=UTF-8''%C3%A9.wav", "RIFF", "name=stream", "true", "name=model", "a/b")
	if got, err := peek.ReadForm(strings.NewReader(good), "b"); err != nil || got != (peek.Form{Model: "a/b", Stream: true}) {
		t.Errorf("got %+v, %v", got, err)
	}
	for name, body := range map[string]string{
		"two models":    form("name=model", "a", "name=model", "b"),
		"two names":     form("name=model", "a", "name=x; name=model", "b"),
		"extended name": form("name=model", "a", "name=model; name*=UTF-8''x", "b"),
		"long model":    form("name=model", strings.Repeat("a", 256)),
		"truncated":     good[:len(good)-9],
		"JSON":          `{"model":"a"}`,
	} {
		if _, err := peek.ReadForm(strings.NewReader(body), "b"); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

func FuzzReadForm(f *testing.F) {
	f.Add(form("name=file", "RIFF", "name=model", "a"))
	f.Fuzz(func(t *testing.T, body string) {
		got, err := peek.ReadForm(strings.NewReader(body), "b")
		whole, bad := multipart.NewReader(strings.NewReader(body), "b").ReadForm(1 << 30)
		if err != nil || bad != nil {
			return
		}
		for _, model := range whole.Value["model"] {
			if model != got.Model {
				t.Errorf("routed by %q, but the form names %q", got.Model, model)
			}
		}
	})
}
