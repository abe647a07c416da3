package backup

import (
	"path/filepath"
	"time"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/gossip"
	"github.com/rhumb-lb/rhumb/gossip/changeset"
)

// Restorable returns a saved change as a certificate that is valid from the given time can sign it. The change keeps its
// version. A later revocation has at least its own date as its generation, so it prevails.
func Restorable(c changeset.Change, validFrom time.Time) changeset.Change {
	if !c.Remove {
		c.Generation = min(c.Generation, c.At.UnixMicro())
	}
	return c.SignableFrom(validFrom)
}

// SeedMember gives a daemon of a machine that has just joined the changes that came with its invitation.
// state is the member's state directory, which need not be this user's.
func SeedMember(cfg *config.Config, state string, seed *changeset.Batch) error {
	return withGossip(cfg, func(o *gossip.Options, now time.Time) error {
		if cfg.Agent != nil {
			o.ChangesFile = home.ChangesOfAgent(cfg, state)
		}
		return o.SeedChanges(seed, now)
	})
}

// AddToMember adds changes, which may be nil, to those of the daemons in dir. They must not be running.
func AddToMember(dir string, changes *changeset.Batch) error {
	for _, daemon := range []string{"agent", "director"} {
		file := filepath.Join(dir, daemon+".yaml")
		if changes == nil || home.IsAbsent(file) {
			continue
		}
		cfg, err := config.Load(file, config.Source{Environ: home.EnvironOf(daemon)})
		if err != nil {
			return err
		}
		if err := withGossip(cfg, func(o *gossip.Options, now time.Time) error { return o.AddChanges(changes, now) }); err != nil {
			return err
		}
	}
	return nil
}

func withGossip(cfg *config.Config, do func(*gossip.Options, time.Time) error) error {
	now := time.Now()
	if cfg.Agent != nil {
		o, err := cfg.AgentOptions(now)
		if err != nil {
			return err
		}
		return do(&o.Gossip, now)
	}
	o, err := cfg.DirectorOptions(now)
	if err != nil {
		return err
	}
	return do(&o.Gossip, now)
}
