package main

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/internal/files/strict"
)

// checkPolicyFile returns the mistakes in the file of the setting policy_file, and its conflicts with the configuration.
// warn may be nil.
func checkPolicyFile(cfg *config.Config, warn func(strict.Problem)) error {
	policy, err := daemon.ReadPolicyFile(cfg)
	if err != nil || cfg.PolicyFile == "" {
		return err
	}
	if warn != nil {
		for _, p := range policy.Doubts() {
			warn(p)
		}
	}
	// Outside a fleet, a gateway without a mode can have keys.
	if a := cfg.Agent; a != nil && policy.HasKeys() && (a.Auth.Mode == "none" || a.Auth.Mode == "" && !cfg.IsStandalone()) {
		return fmt.Errorf("%s lists keys, but the gateway requires none; set agent.auth.mode to keys", cfg.PolicyFile)
	}
	o := cfg.ZoneOptions()
	if err := policy.ConfigureDirector(&o); err != nil || cfg.Director == nil { // an agent refuses the same teams and prices
		return err
	}
	if err := o.CheckNames(); err != nil {
		return fmt.Errorf("%s: %w", cfg.PolicyFile, err)
	}
	return nil
}

// checkPolicyAlone is like [checkPolicyFile], but also refuses a key that works only with a signed change, which a sync cannot count on.
func checkPolicyAlone(cfg *config.Config) error {
	var doubts strict.Problems
	if err := checkPolicyFile(cfg, func(p strict.Problem) { doubts = append(doubts, p) }); err != nil || len(doubts) == 0 {
		return err
	}
	return doubts
}
