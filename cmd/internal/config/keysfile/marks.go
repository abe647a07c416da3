package keysfile

import (
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
)

// Marks holds fingerprints of the IDs that were revoked and of the tokens that were imported. If no key has such an ID or
// token now, rhumb apply does not bring it back.
type Marks map[string]bool

// marksName is where a keys file keeps its marks. Gateways and earlier releases skip a name of this form if it has an anchor.
const marksName = "x-rhumb-used"

// MarkOfID returns the fingerprint of a key's ID.
func MarkOfID(id string) string { return fingerprint("id " + id) }

// MarkOfToken returns the fingerprint of an imported token's hash.
func MarkOfToken(hash [keyring.HashSize]byte) string { return fingerprint("token " + string(hash[:])) }

func fingerprint(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:12])
}

func (m Marks) addTokens(keys []keyring.Key) {
	for i := range keys {
		k := &keys[i]
		if k.Imported {
			m[MarkOfToken(k.Hash)] = true
		}
		if k.Previous.Imported {
			m[MarkOfToken(k.Previous.Hash)] = true
		}
	}
}

func readMarks(root *yaml.Node) Marks {
	marks := Marks{}
	if at := settingIndex(root, marksName); at >= 0 {
		for mark := range strings.FieldsSeq(root.Content[at+1].Value) {
			marks[mark] = true
		}
	}
	return marks
}

// updateMarks records in a file's root what an edit of its keys has used up.
func updateMarks(root *yaml.Node, before, after []keyring.Key) {
	marks := readMarks(root)
	marks.addTokens(before)
	marks.addTokens(after)
	stays := map[string]bool{}
	for i := range after {
		stays[after[i].ID] = true
	}
	for i := range before {
		if !stays[before[i].ID] {
			marks[MarkOfID(before[i].ID)] = true
		}
	}
	if len(marks) == 0 {
		return
	}
	if settingIndex(root, marksName) < 0 {
		name := &yaml.Node{Kind: yaml.ScalarNode, Value: marksName, HeadComment: "Keep these fingerprints, so that rhumb apply revives no revoked key."}
		root.Content = slices.Insert(root.Content, 0, name, nil) // "keys" must be last
	}
	root.Content[settingIndex(root, marksName)+1] = &yaml.Node{
		Kind: yaml.ScalarNode, Style: yaml.LiteralStyle, Anchor: "rhumb-used", Value: strings.Join(slices.Sorted(maps.Keys(marks)), "\n") + "\n",
	}
}
