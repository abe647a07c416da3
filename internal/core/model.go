package core

import "strings"

// ModelName is the case-sensitive name under which an engine serves a model.
type ModelName string

// Apex is the pseudo-model for queries at the zone apex. It routes to any
// region that can serve the fleet's mix of models.
const Apex ModelName = ""

// AnyModel stands for every model that a [Pod] lists. It must be the only entry
// in Pod.Models.
const AnyModel ModelName = "*"

// Valid reports whether m consists of 1 to 255 ASCII letters, digits and characters of "._-:/@+".
func (m ModelName) Valid() bool {
	return m != "" && len(m) <= 255 && !strings.ContainsFunc(string(m), func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && !strings.ContainsRune("._-:/@+", r)
	})
}

// Label returns the model's default DNS label: lower case, with characters
// outside [a-z0-9-] replaced by hyphens, at most 63 bytes. Callers must reject
// an empty label (from a name without letters or digits) and collisions.
func (m ModelName) Label() string { return toLabel(string(m)) }

// Fingerprint identifies a loaded model by its version and a hash of its
// configuration. Two fingerprints for one model indicate a rollout in progress.
type Fingerprint struct {
	Version    uint32 `json:"Version"`
	ConfigHash uint64 `json:"ConfigHash"`
}

// ReservedLabel describes, for error messages, what a label directly under the
// zone is reserved for. It returns "" if a model or host may use the label.
func ReservedLabel(label string) (use string) {
	switch {
	case label == "region" || label == "route":
		return "the names of regions"
	case label == "_why":
		return "explanations"
	case NameServerLabel(label):
		return "name servers"
	default:
		return ""
	}
}

// NameServerLabel reports whether label is one of ns1 to ns99, the labels of the zone's name
// servers. These labels are unlikely to collide with other names, and 99 is more servers than a
// delegation can hold.
func NameServerLabel(label string) bool {
	n, ok := strings.CutPrefix(label, "ns")
	if !ok || len(n) == 0 || len(n) > 2 || n[0] == '0' {
		return false
	}
	return strings.Trim(n, "0123456789") == ""
}
