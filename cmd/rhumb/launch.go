package main

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/regions/pool/balance"
)

// This file turns the command line of rhumb serve into a [home.Launch], from which a service, a backup and a fleet get its settings.

// parseDaemonFlags reads the command line of a rhumb serve or rhumb run that was started in dir.
func parseDaemonFlags(args []string, dir string) (home.Launch, error) {
	var f serveFlags
	cmd := f.command() // it has the only flag of rhumb run too
	cmd.Flags().StringP("output", "o", "", "")
	if err := cmd.ParseFlags(args[1:]); err != nil {
		return home.Launch{}, err
	}
	return f.launch(cmd, dir), nil
}

// saveLaunch records the settings of a gateway that has the state directory.
func (f *serveFlags) saveLaunch(cmd *cobra.Command, state string) {
	dir, _ := os.Getwd() // without one, the gateway has read no relative path
	l := f.launch(cmd, dir)
	l.StateDir = state
	if err := l.Save(os.Environ()); err != nil {
		cmd.PrintErrf("warning: a backup or a new fleet will not get the settings of this run: %v\n", err)
	}
}

// launch describes the parsed flags of a command that was started in dir.
func (f *serveFlags) launch(cmd *cobra.Command, dir string) home.Launch {
	path := func(file string) string {
		if file == "" {
			return ""
		}
		return home.Resolve(dir, file)
	}
	settings := map[string]any{}
	for _, s := range []struct {
		flag, setting string
		value         any
	}{
		{"backend", "agent.backends", strings.Split(strings.Join(f.backends, ","), ",")},
		{"listen", "agent.listen", []string{f.listen}},
		{"admin", "admin.listen", strings.Replace(f.admin, "localhost:", "127.0.0.1:", 1)},
		{"keys", "agent.auth.mode", "keys"},
		{"keys", "agent.auth.keys_file", path(f.keysFile)},
		{"keys", "agent.auth.pepper_file", home.PepperBeside(path(f.keysFile))},
		{"tls-cert", "agent.tls.cert_file", path(f.tls.CertFile)},
		{"tls-key", "agent.tls.key_file", path(f.tls.KeyFile)},
		{"backend-key-file", "agent.upstream.credential_file", path(f.keyFile)},
		{"cache-aware", "agent.balance", balance.CacheAwareName},
		{"cache-overflow", "agent.cache_overflow", f.cacheOverflow},
	} {
		if flag := cmd.Flag(s.flag); flag.Changed && flag.Value.String() != "" && flag.Value.String() != "false" {
			settings[s.setting] = s.value
		}
	}
	return home.Launch{
		WorkDir: dir, Config: path(f.config), Settings: settings, Origins: f.pages.origins, Hosts: f.pages.hosts,
		IsOpen: keyRule(cmd) == home.KeysIfFound, IsClosed: keyRule(cmd) == home.KeysAlways,
	}
}
