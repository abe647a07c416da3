package scaffold

import (
	"strings"
	"testing"
)

func TestServiceOfAModelIsChecked(t *testing.T) {
	s := Spec{Models: []Model{{Name: "other", Service: "shared", Port: "api"}}}
	for flag, want := range map[string]string{
		"m,port=0":         "is not a port",
		"m,port=70000":     "is not a port",
		"m,port=HTTP":      "is not a port",
		"m,namespace=a/b":  "not a valid namespace",
		"m,service=shared": "the same port=",
	} {
		m, err := parseModel(flag)
		if err == nil {
			err = s.validateService(m)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--model %s: got %v, want an error with %q", flag, err, want)
		}
	}
}
