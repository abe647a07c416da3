package keysfile

import (
	"crypto/sha256"
	"encoding/hex"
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
	for setting := range slices.Chunk(root.Content, 2) {
		if len(setting) == 2 && setting[0].Value == marksName {
			for mark := range strings.FieldsSeq(setting[1].Value) {
				marks[mark] = true
			}
		}
	}
	return marks
}
