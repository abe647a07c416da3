package keyring

import "time"

// Secret is a key's previous secret, which is accepted for a while after a rotation.
type Secret struct {
	// Hash, Unpeppered and Imported are as in [Key].
	Hash       [HashSize]byte `json:"Hash"`
	Unpeppered bool           `json:"Unpeppered"`
	Imported   bool           `json:"Imported,omitempty"`
	// Until is the time from which the secret is refused.
	Until time.Time `json:"Until"`
}

// Grace is the record with which a fleet learns a key's previous secret.
type Grace struct {
	// Successor is the hash of the secret that replaces it. The record lapses when the key has another.
	Successor [HashSize]byte `json:"Successor"`
	Secret    Secret         `json:"Secret"`
}

// SecretUntil returns the key's secret as one that ends at the given time. For the zero time, it returns none.
func (k *Key) SecretUntil(until time.Time) Secret {
	if until.IsZero() {
		return Secret{}
	}
	return Secret{k.Hash, k.Unpeppered, k.Imported, until}
}

// WithHash returns the key as it applies to the holder of the secret with the given hash, or nil if it has no such
// secret. With the previous secret, the key expires when that ends.
func (k *Key) WithHash(hash [HashSize]byte) *Key {
	switch {
	case k == nil || k.Hash == hash:
		return k
	case k.Previous.Until.IsZero() || k.Previous.Hash != hash:
		return nil
	}
	old := *k
	old.Hash, old.Unpeppered, old.Previous = hash, k.Previous.Unpeppered, Secret{}
	old.Imported = k.Previous.Imported
	if k.Expires.IsZero() || k.Previous.Until.Before(k.Expires) {
		old.Expires = k.Previous.Until
	}
	return &old
}
