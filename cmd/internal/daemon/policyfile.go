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

// policyFile reads and checks the policy file. When the running configuration is applied again, the last valid file stands in for an
// invalid one, so that a mistake there cannot hold up a revocation.
func (k *daemonEnv) policyFile(cfg *config.Config) (*accessfile.File, error) {
	policy, err := ReadPolicyFile(cfg)
	switch {
	case err != nil && cfg == k.running:
		return k.policies[cfg.PolicyFile], nil
	case err != nil:
		return nil, err
	case cfg.Agent != nil:
		for _, p := range policy.Doubts() {
			k.warn(p)
		}
	}
	k.policies[cfg.PolicyFile] = policy
	return policy, nil
}

// addPolicyFile gives an agent the records of policy_file.
func (k *daemonEnv) addPolicyFile(cfg *config.Config, o *agent.Options) error {
	policy, err := k.policyFile(cfg)
	if err != nil {
		return err
	}
	return policy.ConfigureAgent(o)
}
