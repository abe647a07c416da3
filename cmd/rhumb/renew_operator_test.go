package main

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/config/configtest"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

func TestOperatorIsWarnedAndRenewed(t *testing.T) {
	for _, c := range []struct {
		days    int
		warning string
		renewed bool
	}{{1, "", false}, {200, "", true}, {362, "certificate expires at", true}, {400, "certificate expired at", true}} {
		t.Chdir(t.TempDir())
		t.Setenv(home.Variable, "home")
		fleet := scaffold.Change{
			CertDays: new(uint16(365)),
			Zone:     "z.test", Deploy: scaffold.DeployJoin, Regions: []string{"eu,location=aws/eu-west-1,address=127.0.0.1"}, Directors: []string{"ns1,region=eu"},
		}
		if _, err := scaffold.Run(home.DefaultFleetDir, fleet, time.Now().Add(-time.Duration(c.days)*configtest.Day)); err != nil {
			t.Fatal(err)
		}
		if err := home.SaveInitContext(home.DefaultFleetDir, fleet.Deploy); err != nil {
			t.Fatal(err)
		}
		warning := func() string {
			var text strings.Builder
			cmd := &cobra.Command{}
			cmd.SetErr(&text)
			warnOfOperatorExpiry(cmd, time.Now())
			return text.String()
		}
		if got := warning(); (got == "") != (c.warning == "") || !strings.Contains(got, c.warning) {
			t.Errorf("after %d days: %q, want %q", c.days, got, c.warning)
		}
		_, _, stderr := rhumb(t, "invite", "eu", "--listen", "127.0.0.1:0", "--expires", "1ns")
		if strings.Contains(stderr, "renewed the operator's") != c.renewed || warning() != "" {
			t.Errorf("after %d days, invite printed %q, and the warning is %q", c.days, stderr, warning())
		}
	}
}
