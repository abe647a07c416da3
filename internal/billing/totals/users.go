package totals

import "github.com/rhumb-lb/rhumb/internal/billing/usage"

// Clients can invent users, so their rows have room of their own in a sheet, of which one key gets only a part. Further
// users are counted under their key as [usage.OtherUsers].
const (
	maxUserRowsPerKey = 20_000
	maxUserRows       = 200_000
	// maxUserText keeps the sections within MaxSheet even if JSON takes six bytes for each.
	maxUserText = 16 << 20
)

func (n *names) hasNamedUser() bool { return n[userAt] != "" && n[userAt] != usage.OtherUsers }

// userRows counts a table's rows of named users, and the bytes of their names.
type userRows struct {
	byKey      map[string]int
	rows, text int
}

func (u *userRows) hasRoom(key string) bool {
	return u.byKey[key] < maxUserRowsPerKey && u.rows < maxUserRows && u.text < maxUserText
}

func (u *userRows) add(key string, text int) {
	if u.byKey == nil {
		u.byKey = map[string]int{}
	}
	u.byKey[key]++
	u.rows++
	u.text += text
}
