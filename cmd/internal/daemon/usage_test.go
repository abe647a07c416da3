package daemon

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/node"
)

func TestDirectorKeepsTotalsOrRefuses(t *testing.T) {
	place := func(cert string) (string, error) {
		var o node.Options
		err := new(daemonEnv).keepTotals(&config.Config{Director: &config.Director{}, Fleet: config.Fleet{CertFile: cert}}, &o)
		return o.TotalsDir, err
	}
	dir := t.TempDir()
	t.Setenv(home.Variable, dir)
	first, err := place("ns1.pem")
	again, _ := place("ns1.pem")
	other, _ := place("ns2.pem")
	if err != nil || filepath.Dir(first) != dir || again != first || other == first {
		t.Errorf("one director has %s and then %s, and another %s: %v", first, again, other, err)
	}
	for _, variable := range []string{home.Variable, "XDG_STATE_HOME", "HOME"} {
		t.Setenv(variable, "")
	}
	if _, err := place("ns1.pem"); err == nil || !strings.Contains(err.Error(), "director.state_file") {
		t.Errorf("without a state directory: %v", err)
	}
}
