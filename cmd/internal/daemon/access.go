package daemon

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/localonly"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/internal/access/admin"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// This file decides who may use a gateway and an admin API.

// openRemedy says how to serve clients without keys.
const openRemedy = "To serve everyone, start it with --require-keys=false, or add this line to the section agent of its configuration:\n\n" +
	"  auth: {mode: none}\n"

// CheckAgentKeys returns an error if rhumb agent or rhumb run would serve clients without a key, and may not.
func CheckAgentKeys(cfg *config.Config, rule home.KeyRule) error {
	a := cfg.Agent
	if a == nil {
		return nil
	}
	switch address := a.Auth.Unguarded(a.Listen); {
	case a.Auth.Mode == "keys", rule == home.KeysIfFound:
		return nil
	case rule == home.KeysAlways:
		return errors.New("agent.auth.mode is not keys, but --require-keys is given; set it to keys, or pass --require-keys=false")
	case address != "":
		return fmt.Errorf("other machines can reach %s, but the gateway has no API keys; set agent.auth.mode to keys, with keys_file and pepper_file.\n%s",
			address, openRemedy)
	default:
		return nil
	}
}

// limitKeyless makes a gateway without keys serve only this machine's own clients, unless the operator has opened it.
func limitKeyless(cfg *config.Config, rule home.KeyRule, o *agent.Options) {
	switch {
	case cfg.Agent.Auth.Mode != "", rule == home.KeysIfFound:
	case o.Standalone:
		o.ServesKeyless = localonly.IsLocal
	default: // clients of a fleet use the names of its zone
		o.ServesKeyless = localonly.IsDirect
	}
}

// ErrWouldClose returns the error of a rhumb serve without keys that is to replace a running one at a public address.
// That one may have clients, which the new one would refuse.
func ErrWouldClose(address string) error {
	return fmt.Errorf("other machines can reach %s, but the gateway has no API keys, so it would refuse every client; create one with rhumb keys create NAME.\n%s",
		address, openRemedy)
}

// protectAdmin gives o the token with the given name in the state directory, unless the operator has set one. It returns
// the file of the token in effect, or "" if there is no such file.
func (k *daemonEnv) protectAdmin(cfg *config.Config, o *admin.Options, name string) string {
	if o.Token != "" {
		return absolute(cfg.Admin.TokenFile)
	}
	token, file, err := home.OwnToken(name)
	switch {
	case err == nil:
		k.token, k.tokenFile = token, file
	case k.token == "":
		k.log.Warn("failed to store an admin token; once clients need keys, the admin API serves only health checks and metrics",
			"error", err, "hint", "set admin.token_file, or repair the state directory and reload")
	}
	k.token = cmp.Or(k.token, rand.Text())
	o.Token, o.Generated = k.token, true
	return k.tokenFile
}
