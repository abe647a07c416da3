package daemon

import (
	"fmt"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/accessfile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/internal/files/userfile"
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

// usePolicyFile passes the policy file to configure. When the running configuration is applied again,
// the last valid file stands in for an invalid one, so that a mistake there cannot hold up a revocation or a certificate.
func (k *daemonEnv) usePolicyFile(cfg *config.Config, configure func(*accessfile.File) error) error {
	policy, err := ReadPolicyFile(cfg)
	if err == nil {
		err = configure(policy)
	}
	switch {
	case err != nil && cfg == k.running:
		return configure(k.policies[cfg.PolicyFile])
	case err != nil:
		return err
	case cfg.Agent != nil:
		for _, p := range policy.Doubts() {
			k.warn(p)
		}
	}
	k.policies[cfg.PolicyFile] = policy
	return nil
}
