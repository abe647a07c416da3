package backup

import (
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/gossip"
)

// Restorable returns a saved change as a certificate that is valid from the given time can sign it. The change keeps its
// version. A later revocation has at least its own date as its generation, so it prevails.
func Restorable(c gossip.Change, validFrom time.Time) gossip.Change {
	if !c.Remove {
		c.Generation = min(c.Generation, c.At.UnixMicro())
	}
	if c.At.Before(validFrom) {
		c.At = validFrom
	}
	return c
}

// SeedMember gives a daemon of a machine that has just joined the changes that came with its invitation.
func SeedMember(cfg *config.Config, seed *gossip.ChangeBatch) error {
	now := time.Now()
	if cfg.Agent != nil {
		o, err := cfg.AgentOptions(now)
		if err != nil {
			return err
		}
		return o.Gossip.SeedChanges(seed, now)
	}
	o, err := cfg.DirectorOptions(now)
	if err != nil {
		return err
	}
	return o.Gossip.SeedChanges(seed, now)
}
