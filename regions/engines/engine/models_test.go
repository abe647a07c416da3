package engine

import "testing"

func FuzzParseModels(f *testing.F) {
	f.Add(`{"data":[{"id":"a/b:c","aliases":["a/b:c","*"],"meta":1},{"id":"x","parent":"x"},{"id":"a\nb"},null]}`)
	f.Add(`{"data":[{"id":"m","owned_by":"sglang"},{"id":"","parent":"m"},{"id":"sql","parent":"m"},{"id":"m:sql"}]}`)
	f.Add(`<html>`)
	f.Add(`{"data":[{"id":"a","aliases":["x"],"parent":"x"}]}`)
	f.Fuzz(func(t *testing.T, body string) {
		list, err := ParseModels([]byte(body))
		e, models := list.Engine, list.Models
		if (err == nil) != (e.Name != "") {
			t.Fatalf("engine %q, error %v", e.Name, err)
		}
		seen := map[string]bool{}
		for _, m := range models {
			if !m.Name.Valid() || m.Base == m.Name || seen[string(m.Name)] {
				t.Fatalf("bad entry %+v", m)
			}
			seen[string(m.Name)] = true
		}
	})
}
