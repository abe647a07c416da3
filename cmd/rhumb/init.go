package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/backup"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
)

type initFlags struct {
	change                scaffold.Change
	dir                   string
	routed, usage, invite bool
	fromServe, prometheus bool
	certLifetime          time.Duration
	invitations           inviteFlags
}

func newInit() *cobra.Command {
	var f initFlags
	cmd := &cobra.Command{
		Use: "init", Args: cobra.NoArgs,
		Short: "Describe a fleet, and generate its keys, settings and DNS delegation",
		Long: `Generate a fleet's keys, the parent zone's records and its members' settings.
--deploy chooses how members get their files:

  helm    values for each Kubernetes cluster
  join    by invitation; each machine makes its own keys
  copy    a directory to copy to each machine

A director with region= and no address or host shares that region's machine.

The flags are saved in init.json, so a later run needs only what changes. An
entry replaces the one of the same name. After changing a file in keys/, run
rhumb init without flags to update the other files.

Keys are never overwritten. If a file that you edited needs an update, the new
version is written to FILE.new and the command exits with 1 until you have
merged and deleted it. See deploy/init.md for the fields and files.`,
		Example: `  rhumb init --zone inference.example.com --invite \
    --region us-east,location=aws/us-east-1,address=192.0.2.10 \
    --region eu-west,lat=53.35,lon=-6.26,address=198.51.100.10 \
    --director ns1,region=us-east --director ns2,region=eu-west
  rhumb init --zone inference.example.com --deploy helm --model llama \
    --region us-east,location=aws/us-east-1,host=us.example.com \
    --director ns1,address=192.0.2.1,region=us-east`,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	flags, change := cmd.Flags(), &f.change
	flags.StringVar(&f.dir, "dir", home.DefaultFleetDir, "the fleet's `directory`")
	flags.StringVar(&change.Zone, "zone", "", "`domain` that will be delegated to the directors")
	flags.StringVar(&change.Deploy, "deploy", "", "`kind` of deployment: helm, join or copy (default: the files for both helm and copy)")
	flags.StringArrayVar(&change.Models, "model", nil, "a model, `NAME[,KEY=VALUE...]` with the keys service, namespace, port, profile and host; optional on machines; can be repeated")
	flags.StringArrayVar(&change.Regions, "region", nil, "a region, `NAME,KEY=VALUE...` with the keys location or lat and lon, address or host, model and geography; can be repeated")
	flags.StringArrayVar(&change.Directors, "director", nil, "a director, `NAME,KEY=VALUE...` with the keys address or host, and region; can be repeated")
	flags.StringArrayVar(&change.Remove, "remove", nil, "remove the region, director or model with this `name`; can be repeated")
	flags.StringVar(&change.ACME, "acme", "", "get TLS certificates from the ACME directory at this `URL` and accept its terms, or off (default: a private CA)")
	flags.StringVar(&change.ACMEEmail, "acme-email", "", "contact `address` for the ACME accounts")
	flags.StringVar(&change.Image, "image", "", "container image for Helm, `REPOSITORY:TAG`")
	flags.StringVar(&change.Namespace, "namespace", "", "Kubernetes `namespace` (default: inference)")
	flags.BoolVar(&f.routed, "routed", false, "directors can connect to agents, so agents need no gossip.links")
	flags.BoolVar(&f.usage, "usage", false, "agents write a record of each request to a usage file; a new fleet has this unless you give --usage=false")
	flags.BoolVar(&f.prometheus, "prometheus", false, "machines serve their metrics with TLS and a token, and prometheus/ gets the scrape settings and alerts; a new fleet that is joined has this unless you give --prometheus=false")
	flags.DurationVar(&f.certLifetime, "cert-expires", 0, "`lifetime` of members' and operators' certificates from now on, such as 365d (default: until the fleet's CA expires)")
	flags.BoolVar(&f.invite, "invite", false, "deploy by join, and continue with rhumb invite")
	flags.BoolVar(&f.fromServe, "from-serve", false, "grow this machine's gateway into the fleet, with its API keys and routes (default: true for --deploy join)")
	flags.BoolVar(&f.invitations.recovers, "recover", false, "on a joined machine, replace a lost directory: make a new CA, and keep the fleet's API keys, routes and prices")
	cmd.MarkFlagsMutuallyExclusive("recover", "from-serve")
	cmd.MarkFlagsMutuallyExclusive("recover", "deploy")
	f.invitations.add(flags)
	return cmd
}

// complete checks the flags and transfers the remaining ones to f.change.
func (f *initFlags) complete(cmd *cobra.Command) error {
	if cmd.Flags().Changed("routed") {
		f.change.Routed = &f.routed
	}
	if cmd.Flags().Changed("usage") {
		f.change.Usage = &f.usage
	}
	if cmd.Flags().Changed("prometheus") {
		f.change.Prometheus = &f.prometheus
	}
	if cmd.Flags().Changed("advertise") {
		f.change.Advertise = &f.invitations.advertise
	}
	if cmd.Flags().Changed("cert-expires") {
		if f.certLifetime%day != 0 {
			return fmt.Errorf("--cert-expires %v: write whole days, such as 365d", f.certLifetime)
		}
		if err := checkLifetime("--cert-expires", orUntilCAExpires(f.certLifetime)); err != nil {
			return err
		}
		f.change.CertDays = new(uint16(f.certLifetime / day))
	}
	switch {
	case !f.invite && slices.ContainsFunc([]string{"listen", "expires"}, cmd.Flags().Changed):
		return errors.New("--listen and --expires need --invite")
	case !f.invite:
		return f.invitations.check()
	case f.change.Deploy != "" && f.change.Deploy != scaffold.DeployJoin:
		return fmt.Errorf("--invite cannot be combined with --deploy %s; remove one", f.change.Deploy)
	}
	f.change.Deploy = scaffold.DeployJoin
	return f.invitations.check()
}

func (f *initFlags) run(cmd *cobra.Command) error {
	if err := f.complete(cmd); err != nil {
		return badInput{err}
	}
	adopt := f.adoptGateway
	if f.invitations.recovers {
		adopt = f.adoptMember
	}
	note, err := adopt(cmd)
	if err != nil {
		return badInput{err}
	}
	isNew := !scaffold.Dir(f.dir).HasFleet()
	if isNew && f.change.Deploy == scaffold.DeployJoin && f.change.Prometheus == nil && !f.invitations.recovers {
		f.change.Prometheus = new(true) // adding it later would take a join on every machine
	}
	before, _ := scaffold.Load(f.dir) // a new fleet has no directors yet, and Run reports a damaged file
	result, err := scaffold.Run(f.dir, f.change, time.Now())
	if err != nil {
		return badInput{err}
	}
	cmd.PrintErr(note)
	if f.invitations.recovers && result.Spec.ACME == "" {
		result.Warnings = append(result.Warnings, "the private CA is new too; before any machine joins, let clients also trust "+filepath.Join(f.dir, scaffold.CAFile))
	}
	if err := f.saveContext(result.Spec.Deploy); err != nil {
		result.Warnings = append(result.Warnings, fmt.Sprintf("admin commands will need their flags: %v", err))
	}
	result.Warnings = append(result.Warnings, warnOfOlderDirectors(&before, &result.Spec)...)
	out := initResult{Result: result, Dir: f.dir, inviting: f.invite, moved: findMoves(&before, &result.Spec)}
	for _, name := range f.change.Remove {
		if len(scaffold.CertificatesOf(filepath.Join(f.dir, scaffold.KeysDir), name)) > 0 && !result.Spec.HasMember(name) {
			out.removed = append(out.removed, name)
		}
	}
	if err := show(cmd, out); err != nil {
		return err
	}
	if err := conflictError(result.Conflicts); err != nil || !f.invite {
		return err
	}
	var names []string // none stands for the machines that have not joined
	for _, m := range result.Spec.Machines() {
		hasMoved := slices.ContainsFunc(out.moved, func(moved move) bool { return moved.machine == m.Name() })
		if hasMoved || len(out.moved) > 0 && !slices.Contains(scaffold.Joined(filepath.Join(f.dir, scaffold.KeysDir)), m.Name()) {
			names = append(names, m.Name())
		}
	}
	return f.invitations.run(cmd, f.dir, names)
}

func (f *initFlags) saveContext(deploy string) error {
	if f.invitations.recovers {
		return home.SaveRecoveredContext(f.dir)
	}
	return home.SaveInitContext(f.dir, deploy)
}

// adoptMember is like adoptGateway for the fleet that this machine has joined.
func (f *initFlags) adoptMember(*cobra.Command) (note string, err error) {
	if dir := scaffold.Dir(f.dir); dir.HasFleet() || !home.IsAbsent(string(dir.Keys())) {
		return "", fmt.Errorf("--recover: %s already has a fleet; to continue a recovery, run rhumb invite --recover, or else choose a new directory with --dir", f.dir)
	}
	member, err := backup.Recover(&f.change)
	if err != nil {
		return "", fmt.Errorf("--recover: %w", err)
	}
	return "The fleet has a new CA, and the API keys, routes and prices of " + member + ". Its machines join with --recover.\n", nil
}

// adoptGateway makes a new directory continue the fleet of this machine's lone gateway, and returns a note for the user.
func (f *initFlags) adoptGateway(cmd *cobra.Command) (note string, err error) {
	isNew := !scaffold.Dir(f.dir).HasFleet() && home.IsAbsent(scaffold.Dir(f.dir).Keys().APIKeys())
	g := home.FindGrown()
	found := g != nil
	byDefault := isNew && f.change.Deploy == scaffold.DeployJoin && !cmd.Flags().Changed("from-serve")
	if !found && byDefault {
		g = home.FindRunning() // it may get its first key before the fleet runs
	}
	switch {
	case f.fromServe && !isNew:
		return "", fmt.Errorf("--from-serve: %s already has a fleet; choose a new directory with --dir", f.dir)
	case f.fromServe && !found:
		return "", fmt.Errorf("--from-serve: found no keys or routes; run this with sudo, or with the gateway's $%s", home.Variable)
	case byDefault && g == nil && isListening(cmd.Context(), defaultServeAdmin):
		return "warning: found no keys of the gateway at " + defaultServeAdmin + "; to keep any, delete " + f.dir + " and run this with sudo\n", nil
	case g == nil, !f.fromServe && !byDefault:
		return "", nil
	}
	err = g.AsOwner(func() (err error) {
		f.change.Keys, err = backup.ReadGrown(g, time.Now())
		return err
	})
	if err != nil {
		return "", fmt.Errorf("read the gateway's keys and routes: %w; to start without them, pass --from-serve=false", err)
	}
	note = "The fleet has the API keys and routes of rhumb " + g.Command + " in " + g.Dir + ".\n"
	if f.change.Keys[backup.ChangesName] != nil && f.change.Deploy != scaffold.DeployJoin {
		note += "warning: only invitations deliver what commands have set, including keys; send that with " + sendByRestore + "\n"
	}
	return note, nil
}

// conflictError returns the error for edited files whose update is waiting, or nil if there are none.
func conflictError(files []string) error {
	if len(files) == 0 {
		return nil
	}
	return fmt.Errorf("edited files were not updated: %s; merge each FILE.new into FILE and delete it; "+
		"a daemon's settings are safe from updates in agent.own.yaml or director.own.yaml", strings.Join(files, ", "))
}
