package gateway

import (
	"strings"
	"testing"
)

func TestOnlyTheOwnerOpensAnID(t *testing.T) {
	s, model := newIDSealer([32]byte{1}), modelHintOf("llama")
	id := s.Seal("team-a", "resp_123", model)
	if engineID, hint, ok := newIDSealer([32]byte{1}).Open("team-a", id); !ok || engineID != "resp_123" || hint != model {
		t.Errorf("another agent opened %q, %x, %v", engineID, hint, ok)
	}
	if id != s.Seal("team-a", "resp_123", model) || strings.Contains(id, "123") {
		t.Errorf("the ID %s changes between calls or shows the engine's ID", id)
	}
	if _, _, ok := s.Open("team-b", id); ok {
		t.Error("another key opened the ID")
	}
	if _, _, ok := newIDSealer([32]byte{2}).Open("team-a", id); ok {
		t.Error("another secret opened the ID")
	}
}

func FuzzOpenResponseID(f *testing.F) {
	s := newIDSealer([32]byte{1})
	for _, seed := range []string{s.Seal("a", "resp_1", 7), "resp_1", sealedIDPrefix, sealedIDPrefix + "AAAAAAAAAAAAAAAA"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, id string) {
		if engineID, _, ok := s.Open("a", id); ok && engineID != "resp_1" {
			t.Errorf("%q opened as %q", id, engineID)
		}
	})
}
