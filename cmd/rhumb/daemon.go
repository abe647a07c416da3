package main

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

func newAgent() *cobra.Command {
	cmd := newDaemon("agent", func(cmd *cobra.Command) daemon.PrepareFunc { return daemon.Agent(keyRule(cmd)) })
	cmd.PreRun = func(*cobra.Command, []string) { limitHeapGrowth() }
	cmd.Short = "Run the agent of a region"
	cmd.Long = `Run the agent of a region. It discovers and probes inference pods, proxies
client requests to them and reports the region's status to the directors.

SIGTERM drains the agent; a second SIGTERM stops it immediately. SIGHUP or a
file change reloads the configuration.` + settingsHelp
	addRequireKeys(cmd)
	return cmd
}

const requireKeysFlag = "require-keys"

func addRequireKeys(cmd *cobra.Command) {
	cmd.Flags().Bool(requireKeysFlag, false, "require API keys on loopback too; =false lets a gateway without keys serve other machines")
}

// keyRule returns what --require-keys says.
func keyRule(cmd *cobra.Command) home.KeyRule {
	switch isRequired, _ := cmd.Flags().GetBool(requireKeysFlag); {
	case isRequired:
		return home.KeysAlways
	case cmd.Flags().Changed(requireKeysFlag):
		return home.KeysIfFound
	default:
		return home.KeysOnceCreated
	}
}

func newDirector() *cobra.Command {
	cmd := newDaemon("director", func(*cobra.Command) daemon.PrepareFunc { return daemon.Director() })
	cmd.Short = "Run a director, which routes clients by DNS and HTTP redirect"
	cmd.Long = `Run a director. It receives region status, plans traffic and routes clients by
DNS and HTTP redirect.

SIGTERM stops the director. SIGHUP or a file change reloads the configuration.` + settingsHelp
	return cmd
}

// settingsHelp is appended to the help of both daemons.
const settingsHelp = `

Settings come from a YAML file; see docs/reference/config.md and the examples
deploy/agent.yaml and deploy/director.yaml. Validate it with rhumb check config.
These override the file, in increasing precedence and also across reloads:

  NAME.own.yaml              your own settings, beside a generated NAME.yaml
  RHUMB_SECTION_KEY=VALUE    such as RHUMB_ZONE_TTL=30s
  --set section.key=VALUE    such as --set zone.ttl=30s

Variables and --set also work without a file. Separate list items with commas. A
misspelled RHUMB_ variable is an error.`

// newDaemon returns a command that runs a daemon. It calls role once the flags are parsed.
func newDaemon(name string, role func(*cobra.Command) daemon.PrepareFunc) *cobra.Command {
	var file string
	src := config.Source{Environ: os.Environ()}
	cmd := &cobra.Command{
		Use: name, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			queueStreams(cmd)
			serve, err := role(cmd)(cmd.ErrOrStderr(), file, src)
			if err != nil {
				return badInput{withoutFileHint(err, file)}
			}
			return serve(cmd.Context())
		},
	}
	cmd.Flags().StringVarP(&file, "config", "c", "", "configuration `file`")
	cmd.Flags().StringArrayVar(&src.Set, "set", nil, "override a setting with `path=value`; can be repeated")
	return cmd
}

// withoutFileHint names --config in the error of a daemon that was given no file.
func withoutFileHint(err error, file string) error {
	if file != "" {
		return err
	}
	return fmt.Errorf("%w\nno configuration file was given; name one with --config", err)
}
