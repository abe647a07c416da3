package fields

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/rhumb-lb/rhumb/internal/formats/peek"
)

// maxUser is how many bytes of a user's name are read.
const maxUser = 4 << 10

// User collects the fields in which a request can name its user.
type User struct {
	safetyIdentifier, user string // OpenAI's present field, and its earlier one
	metadataUserID         string // Anthropic's
}

// Name returns the user's name, or "" if the request has none.
func (u *User) Name() string {
	return withoutSession(cmp.Or(u.safetyIdentifier, u.user, u.metadataUserID))
}

// withoutSession returns the installation in a name that Anthropic's coding agent has made for one session, and any other name as
// it is. That agent sends a JSON text, or in earlier releases user_DEVICE_account_UUID_session_UUID.
func withoutSession(name string) string {
	if strings.HasPrefix(name, "{") {
		var parts struct {
			Device  string `json:"device_id"`
			Session string `json:"session_id"`
		}
		if json.Unmarshal([]byte(name), &parts) == nil && parts.Device != "" && parts.Session != "" {
			return parts.Device
		}
		return name
	}
	const deviceDigits = 64
	rest, hasPrefix := strings.CutPrefix(name, "user_")
	device, rest, _ := strings.Cut(rest, "_account_")
	if hasPrefix && len(device) == deviceDigits && strings.Contains(rest, "_session_") {
		return device
	}
	return name
}

// read records a top-level member of a body.
func (u *User) read(body Body, m peek.Member) {
	switch {
	case m.Name == "safety_identifier":
		u.safetyIdentifier = nameIn(body, 0, m)
	case m.Name == "user":
		u.user = nameIn(body, 0, m)
	case m.Name == "metadata" && m.First == '{':
		metadata := peek.Object{Triton: true, Member: func(inner peek.Member) error {
			if inner.Name == "user_id" {
				u.metadataUserID = nameIn(body, m.Value, inner)
			}
			return nil
		}}
		_ = body.WriteRange(&metadata, m.Value, m.End) // the outer scan has checked the syntax
	}
}

// nameIn returns the value of a member of the object at an offset, if that is a string or a number.
func nameIn(body Body, offset int64, m peek.Member) string {
	if strings.IndexByte(`"-0123456789`, m.First) < 0 {
		return ""
	}
	var raw strings.Builder
	if body.WriteRange(&raw, offset+m.Value, offset+min(m.End, m.Value+maxUser)) != nil {
		return "" // a body that cannot be read is not sent either
	}
	return unquote(raw.String())
}
