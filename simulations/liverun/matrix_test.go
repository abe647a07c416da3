package liverun

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rhumb-lb/rhumb/director/geo/places"
	"github.com/rhumb-lb/rhumb/simulations/liverun/wan"
)

// Live runs accept the same location names in a matrix as virtual runs.
func TestMeasuredRTTs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rtt.csv")
	if err := os.WriteFile(path, []byte("West Europe,eastus,81\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var sites []wan.Place
	for name, code := range map[string]string{"eu": "azure/westeurope", "us": "azure/eastus", "ap": "azure/japaneast"} {
		at, err := places.Lookup(code)
		if err != nil {
			t.Fatal(err)
		}
		sites = append(sites, wan.Place{Name: name, Code: code, At: &at})
	}
	m, err := measuredRTTs(path, sites)
	if rtt, _ := m.RTT("us", "eu"); err != nil || rtt != 81*time.Millisecond || len(m) != 2 {
		t.Errorf("got %v, %v; want 81ms between eu and us only", m, err)
	}
}
