package background

import (
	"crypto/rand"

	"github.com/rhumb-lb/rhumb/internal/access/keyring"
	"github.com/rhumb-lb/rhumb/internal/billing/quota"
)

// The IDs of the demo's API keys.
const (
	// DefaultKey has no limits. It stands in for requests without a valid key, so that the demo's user needs none.
	DefaultKey = "anonymous"

	chatKey  = "chat-app"
	batchKey = "batch-jobs"
	trialKey = "free-trial"
)

// Tokens holds the tokens of the demo's API keys, by ID.
type Tokens map[string]string

// NewKeys creates the demo's API keys. Their limits let the background traffic through all day, except for a part of
// the trial's.
func NewKeys() (*keyring.Ring, Tokens, error) {
	pepper := make([]byte, keyring.HashSize)
	_, _ = rand.Read(pepper) // never fails
	keys, tokens := []keyring.Key{
		{ID: DefaultKey},
		{ID: chatKey, Limits: quota.Limits{RequestsPerMinute: 600, ConcurrentStreams: 100, TokensPerDay: 50_000_000}},
		{ID: batchKey, Limits: quota.Limits{TokensPerMinute: 20_000}},
		{ID: trialKey, Limits: quota.Limits{RequestsPerMinute: 5, TokensPerDay: 1_000_000}},
	}, Tokens{}
	for i, k := range keys {
		var err error
		if tokens[k.ID], keys[i], err = keyring.Make(pepper, k); err != nil {
			return nil, nil, err
		}
	}
	ring, err := keyring.New(pepper, keys)
	return ring, tokens, err
}
