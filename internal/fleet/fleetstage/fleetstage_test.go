package fleetstage

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyAWholeRecordMeansNew(t *testing.T) {
	file := Beside(filepath.Join(t.TempDir(), "fleet.pem"))
	if err := Establish(file); err != nil || Read(file) != Unknown || Read("") != Unknown {
		t.Errorf("without a file: %q, %v", Read(file), err)
	}
	for text, want := range map[string]Stage{"new": New, "\ufeffnew\r\n": New, "": Established, "ne": Established, "\x00\x00": Established} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := Read(file); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
		if err := Establish(file); err != nil || Read(file) != Established {
			t.Errorf("%q, once established: %q, %v", text, Read(file), err)
		}
	}
}
