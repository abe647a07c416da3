package keyring

import (
	"crypto/sha256"
	"slices"
)

// importedTokens finds keys by the hash of a token, since that of another system does not contain its key's ID. Rings
// share its slices, so they are never changed in place.
type importedTokens map[[HashSize]byte][]*Key

func importedHashes(k *Key) (hashes [][HashSize]byte) {
	if k.Imported {
		hashes = append(hashes, k.Hash)
	}
	if k.Previous.Imported && !k.Previous.Until.IsZero() {
		hashes = append(hashes, k.Previous.Hash)
	}
	return slices.Compact(hashes)
}

func (t importedTokens) add(k *Key) {
	for _, hash := range importedHashes(k) {
		t[hash] = append(slices.Clip(t[hash]), k)
	}
}

func (t importedTokens) remove(k *Key) {
	for _, hash := range importedHashes(k) {
		t[hash] = slices.DeleteFunc(slices.Clone(t[hash]), func(holder *Key) bool { return holder == k })
		if len(t[hash]) == 0 {
			delete(t, hash)
		}
	}
}

// check refuses a token that several keys have, as after concurrent changes, because it is unclear whose limits apply.
func (t importedTokens) check(token string) (*Key, bool) {
	hash := sha256.Sum256([]byte(token))
	if holders := t[hash]; len(holders) == 1 && token != "" {
		return holders[0].WithHash(hash), true
	}
	return nil, false
}

// isOfBlankToken reports whether a hash is what a script computes from an unset variable.
func isOfBlankToken(hash [HashSize]byte) bool {
	return hash == sha256.Sum256(nil) || hash == sha256.Sum256([]byte("\n"))
}
