package access

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

func TestEditsNameAMemberThatCannotApplyThem(t *testing.T) {
	s := cannedStore{teams: oneTeam, bodies: map[string]string{
		overviewPath: `{"members":[{"name":"ns1","version":"v0.7.0","names_users":true},{"name":"eu/a","version":"v0.6.0"}]}`,
	}}
	for want, k := range map[string]keyring.Key{
		"<nil>": {Team: "lab"},
		"sha256 need a later release than 0.6.0; upgrade and restart eu/a": {Imported: true},
		"users need a later release than 0.6.0; upgrade and restart eu/a":  {UserFrom: "body"},
	} {
		_, err := NewPreview(s, []Edit{{KeyRef("a"), keyring.Key{}}, {KeyRef("b"), k}}).Check(t.Context())
		if !strings.HasSuffix(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
