package home

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
)

func TestDir(t *testing.T) {
	for _, c := range []struct{ rhumb, state, user, want string }{
		{"/r", "/s", "/u", "/r"},
		{"", "/s", "/u", "/s/rhumb"},
		{"", "relative", "/u", "/u/.local/state/rhumb"},
		{"", "", "", ""},
	} {
		t.Setenv(Variable, c.rhumb)
		t.Setenv("XDG_STATE_HOME", c.state)
		t.Setenv("HOME", c.user)
		if got, err := Dir(); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("%+v: got %q, %v", c, got, err)
		}
	}
}

func TestContextRoundTrip(t *testing.T) {
	dir := t.TempDir()
	t.Chdir(dir)
	t.Setenv(Variable, "state")
	if c, err := LoadContext(); err != nil || len(c.Admin) > 0 {
		t.Fatalf("before saving: %+v, %v", c, err)
	}
	want := Context{Source: "init", Admin: []string{"https://192.0.2.1:8088"}, TokenFile: "admin.token"}
	if err := want.Save(); err != nil {
		t.Fatal(err)
	}
	want.TokenFile = filepath.Join(dir, "admin.token")
	if got, err := LoadContext(); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
	for _, text := range []string{"x", "{}", `{"admin": "x"}`} {
		if err := os.WriteFile("state/context.json", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadContext(); err == nil || !strings.Contains(err.Error(), "context.json is not a context") {
			t.Errorf("%q: %v", text, err)
		}
	}
}
