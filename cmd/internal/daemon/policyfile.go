package daemon

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// ReadPolicyFile returns the file of the setting policy_file, which is empty without that setting.
func ReadPolicyFile(cfg *config.Config) (*accessfile.File, error) {
	if cfg.PolicyFile == "" {
		return new(accessfile.File), nil
	}
	text, err := userfile.Read(cfg.PolicyFile, accessfile.MaxSize)
	if err != nil {
		return nil, fmt.Errorf("policy_file: %w", err)
	}
	return accessfile.Parse(cfg.PolicyFile, text)
}

// addPolicyFile gives an agent the records of policy_file.
func addPolicyFile(cfg *config.Config, o *agent.Options) error {
	policy, err := ReadPolicyFile(cfg)
	if err != nil {
		return err
	}
	return policy.ConfigureAgent(o)
}
