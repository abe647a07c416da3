package network

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
)

func TestMatrix(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rtt.csv")
	text := "src,dst,rtt_ms\nwesteurope,eastus,81\nazure/japaneast,westeurope,230.5\nnorthpole,westeurope,9\nwesteurope,westeurope,0\n"
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	m, err := ReadMatrix(path)
	if err != nil {
		t.Fatal(err)
	}
	spot := func(at string) Spot {
		place, err := places.Lookup(at)
		if err != nil {
			t.Fatal(err)
		}
		return Spot{At: place, Known: true, Code: at}
	}
	for _, c := range []struct {
		from, to string
		want     time.Duration // 0 means estimated from distance
	}{
		{"azure/westeurope", "azure/eastus", 81 * time.Millisecond},
		{"azure/eastus", "azure/westeurope", 81 * time.Millisecond},
		{"azure/westeurope", "azure/japaneast", 230500 * time.Microsecond},
		{"azure/westeurope", "aws/ap-northeast-1", 230500 * time.Microsecond}, // both in Tokyo
		{"NL", "azure/eastus", 81 * time.Millisecond},                         // population centre near Amsterdam
		{"azure/westeurope", "gcp/europe-west4", 0},                           // beside each other
		{"azure/eastus", "azure/japaneast", 0},
		{"aws/sa-east-1", "azure/westeurope", 0},
	} {
		got := m.rtts([]Spot{spot(c.from)}, []Spot{spot(c.to)})[0][0]
		want := c.want
		if want == 0 {
			want = (&Matrix{}).rtts([]Spot{spot(c.from)}, []Spot{spot(c.to)})[0][0]
		}
		if got != want {
			t.Errorf("%s to %s: %s, want %s", c.from, c.to, got, want)
		}
	}
}

func TestMatrixErrors(t *testing.T) {
	for text, want := range map[string]string{
		"a,b\n":                 ":1: expected the columns from,to,rtt_ms",
		"a,b,1\na,c,x\n":        ":2: ",
		"a,b,1\na,c\n":          "wrong number of fields",
		"src,dst,rtt\na,b,\"\n": "parse error",
	} {
		path := filepath.Join(t.TempDir(), "rtt.csv")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := ReadMatrix(path); err == nil || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
	if _, err := ReadMatrix("nowhere.csv"); err == nil {
		t.Error("reading a missing file succeeded")
	}
}
