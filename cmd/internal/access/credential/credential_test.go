package credential

import (
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/rhumb-lb/rhumb/gossip/fleet"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var epoch = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

func issue(t testing.TB, role fleet.Role) string {
	t.Helper()
	authority, err := fleet.NewAuthority("test", epoch, 48*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	job, err := authority.Issue(fleet.Request{Role: role, Name: "ci", Lifetime: time.Hour}, epoch)
	if err != nil {
		t.Fatal(err)
	}
	ca, _, _ := authority.MarshalPEM()
	text, err := Encode(job, ca, Hints{Zone: "inference.test"})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestParse(t *testing.T) {
	text := issue(t, fleet.RoleAccessEditor)
	if c, err := Parse(" "+text[:80]+"\r\n"+text[80:]+"\n", epoch); err != nil || c.Zone != "inference.test" {
		t.Errorf("a folded credential: %v", err)
	}
	for want, c := range map[string]struct {
		text string
		at   time.Time
	}{
		"not a whole credential": {text[:len(text)-9], epoch},
		"rhumb keygen":           {"", epoch},
		"expired":                {text, epoch.Add(2 * time.Hour)},
		"not of a job":           {issue(t, fleet.RoleOperator), epoch},
	} {
		if _, err := Parse(c.text, c.at); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(issue(f, fleet.RoleAccessReader))
	f.Fuzz(func(t *testing.T, text string) {
		if c, err := Parse(text, epoch); err == nil && !c.Identity.Cert.Role.IsJob() {
			t.Errorf("accepted a certificate of a %s", c.Identity.Cert.Role)
		}
	})
}
