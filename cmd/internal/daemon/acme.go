package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"path/filepath"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/autotls"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon/expiry"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/director/node"
	"github.com/rhumb-lb/rhumb/regions/agent"
)

// secureGateway connects an agent's listener to its automatic certificate, if it has one.
func (k *daemonEnv) secureGateway(cfg *config.Config, o *agent.Options) error {
	a, watched := cfg.Agent.ACME, expiry.Certificate{Name: "gateway", Setting: "agent.acme"}
	if o.Standalone {
		if a.Directory != "" && a.StateFile == "" {
			dir, err := home.Dir()
			if err != nil {
				return fmt.Errorf("agent.acme.state_file is not set, and there is no state directory: %w", err)
			}
			a.StateFile = filepath.Join(dir, home.ACMEName)
		}
		return k.useACME(o.TLS, a, o.SpillTLS, autotls.LoneNames(a.Hosts), watched)
	}
	var geographies []string
	if id := o.Gossip.Identity; id != nil {
		geographies = id.Cert.Grant.Geographies
	}
	return k.useACME(o.TLS, a, o.SpillTLS, autotls.GatewayNames(cfg.Zone.Name, cfg.Agent.Region, cfg.GatewayHosts(geographies...)...), watched)
}

// secureRedirector connects a director's listeners to their automatic certificate, if they have one.
func (k *daemonEnv) secureRedirector(cfg *config.Config, o *node.Options) error {
	return k.useACME(o.RedirectTLS, cfg.Director.Redirect.ACME, o.ProbeTLS, autotls.RedirectorNames(cfg.Zone.Name, o.Gossip.Name),
		expiry.Certificate{Name: "redirect", Setting: "director.redirect.acme"})
}

// useACME creates the certificate manager on the first call, and updates its names on a reload.
func (k *daemonEnv) useACME(listener *tls.Config, a config.ACME, trust *tls.Config, names autotls.Names, watched expiry.Certificate) (err error) {
	if a.Directory == "" {
		return nil
	}
	if k.acme == nil {
		watched.Remedy = "automatic renewal is failing; the log has the cause"
		k.acme, err = autotls.New(autotls.Options{
			Directory: a.Directory, Email: a.Email, StateFile: a.StateFile, Trust: trust, Names: names, Log: k.log, Registry: k.registry,
			Profile: a.Profile, EABKeyID: a.EABKeyID, EABKeyFile: a.EABKeyFile,
			Changed: func(leaf *x509.Certificate) {
				watched.Certificate = leaf
				k.expiry.SetAutomatic(watched)
			},
		})
		if err != nil {
			return err
		}
	}
	k.acme.SetNames(names)
	k.acme.Secure(listener)
	return nil
}

// runACME keeps the daemon's automatic certificate valid, if it has one, until ctx is canceled.
func (k *daemonEnv) runACME(ctx context.Context, via autotls.Presenter) error {
	if k.acme != nil {
		k.acme.Run(ctx, via)
	}
	return nil
}
