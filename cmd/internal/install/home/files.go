package home

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/rhumb-lb/rhumb/cmd/internal/access/changefile"
	"github.com/rhumb-lb/rhumb/cmd/internal/config"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/scaffold"
	"github.com/rhumb-lb/rhumb/gossip/fleet"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
	"github.com/rhumb-lb/rhumb/internal/fleet/fleetstage"
	"github.com/rhumb-lb/rhumb/internal/process/settingsfile"
	"github.com/rhumb-lb/rhumb/internal/sizing/peaks"
)

// Role says what backup, restore and growth do with a file.
type Role uint8

// The roles. A backup holds all but the first two.
const (
	Disposable  Role = iota // a daemon or command makes it again, or gets it from the fleet
	Setup                   // rhumb join writes it again, without the operator's edits
	APIKeys                 // the keys or their pepper; a new fleet gets a copy
	Changes                 // a lone gateway's signed changes, or the identity that signs them
	Records                 // a usage file, with its rotated files and its totals file
	Totals                  // the directory with the totals of a usage file
	FleetTotals             // a director's directory with the totals of all agents
	Counts                  // what the keys have used of their limits
	FleetFile               // the directory of rhumb init, or a file in it
)

// IsSaved reports whether a backup holds such files.
func (r Role) IsSaved() bool { return r > Setup }

// IsUsage reports whether a daemon writes such files as it serves requests.
func (r Role) IsUsage() bool { return r == Records || r == Totals || r == FleetTotals || r == Counts }

// File is something that an installation stores. It need not exist.
type File struct {
	Role Role
	// Name is the default path within the state directory, or within that of rhumb init. Backups use it, so it must not change.
	Name string
	// Path is where the file is. For a role that is not saved, it is a pattern for [filepath.Match].
	Path string
	// Check, unless it is nil, loads an existing file as its reader would. Daemons start despite damage to the others.
	Check func() error
}

// Files lists all that the installation stores. Backup, restore and growth have no list of their own.
func (i *Installation) Files() []File {
	all := gatewayFiles(&i.Gateway)
	if i.FleetDir != "" {
		all = append(all, fleetFiles(i.FleetDir, i.member)...)
	}
	if i.member != "" {
		all = append(all, memberFiles(i.member)...)
	}
	if i.Dir != "" {
		all = append(all, patterns(Disposable, i.Dir, contextName, Serve+".json", Agent+".json", "*.lock", "admin*.token", ACMEName, LaunchName, RestoredName, "changes/*")...)
	}
	return all
}

// ACMEName is the default file of a lone gateway's automatic certificate, in the state directory.
const ACMEName = "acme.json"

func gatewayFiles(g *Gateway) []File {
	all := []File{
		{APIKeys, PepperName, g.Pepper, checkWith(config.ReadPepper, g.Pepper)},
		{APIKeys, KeysName, g.Keys, checkKeys(g.Keys, g.Pepper)},
		{Changes, RoutesName, g.Routes, checkWith(changefile.File.Read, changefile.File{Routes: g.Routes})},
		{Counts, LimitsName, g.Limits, nil},
	}
	if g.Command != "" && g.Dir != "" {
		all = append(all, storeFiles(g.Store())...)
	}
	if g.Limits != "" {
		all = append(all, patterns(Disposable, "", g.Limits+".capacity")...)
	}
	if g.Usage != "" {
		all = append(all, usageFiles(UsageName, g.Usage)...)
	}
	return slices.DeleteFunc(all, func(f File) bool { return f.Path == "" })
}

func storeFiles(store changefile.File) []File {
	all := []File{{Changes, changefile.Name, store.Path(), checkWith(changefile.File.Read, store)}}
	for _, name := range changefile.IdentityFiles {
		all = append(all, File{Changes, changefile.IdentityName + "/" + name, store.Identity().Path(name), store.CheckIdentity})
	}
	return all
}

func usageFiles(name, file string) []File {
	return []File{
		{Records, name, file, nil},
		{Totals, name + ".totals.d", file + totals.DirSuffix, nil},
	}
}

// memberFiles returns the files of rhumb run in dir: where its configuration puts them, or else where rhumb join would.
func memberFiles(dir string) []File {
	var a config.Agent
	if cfg := loadDaemon(dir, "agent"); cfg.Agent != nil {
		a = *cfg.Agent
	}
	a.Usage.File = cmp.Or(a.Usage.File, filepath.Join(dir, UsageName))
	state := filepath.Join(dir, "director.state")
	if cfg := loadDaemon(dir, "director"); cfg.Director != nil {
		state = cmp.Or(cfg.Director.StateFile, state)
	}
	return slices.Concat(
		usageFiles("member/usage.jsonl", a.Usage.File),
		[]File{
			{Counts, "member/usage.jsonl.limits", a.CountsFile(), nil},
			{Counts, "member/director.state.limits", state + ".limits", nil},
			{FleetTotals, "member/director.state.usage", state + totals.DirectorSuffix, nil},
		},
		patterns(Disposable, "", state, state+".changes", state+peaks.Suffix, a.CountsFile()+".capacity"),
		patterns(Disposable, dir, "director.journal", "director.journal.old", "*-acme.json", UnrecoveredName, "*"+FormerSuffix+"*"),
		patterns(Setup, dir, "join.json", "agent.yaml", "director.yaml", scaffold.PodsFile, KeysName, PepperName),
		patterns(Setup, dir, settingsfile.Own("*.yaml"), "*.yaml"+scaffold.EditedSuffix),
		patterns(Setup, dir, scaffold.AdminTokenFile, scaffold.ReadTokenFile, fleetstage.Name, "*.pem", "*.crt", "*.key"),
	)
}

// loadDaemon returns the configuration of one of a member's daemons, which is empty if there is no valid one.
func loadDaemon(dir, daemon string) *config.Config {
	prefix := "RHUMB_" + strings.ToUpper(daemon) + "_"
	environ := slices.DeleteFunc(os.Environ(), func(variable string) bool { return !strings.HasPrefix(variable, prefix) })
	cfg, err := config.Load(filepath.Join(dir, daemon+".yaml"), config.Source{SkipFiles: true, Environ: environ})
	if err != nil {
		return new(config.Config)
	}
	return cfg
}

// fleetFiles returns the whole directory of rhumb init, and then the files in it that need more than a copy.
func fleetFiles(dir scaffold.Dir, member string) []File {
	keys := dir.Keys()
	checkCA := func() error {
		_, err := fleet.LoadAuthority(keys.FleetCert(), keys.FleetKey())
		return err
	}
	gossipKey := keys.GossipKey()
	if hasJoined(member, dir) {
		gossipKey = scaffold.Keys(member).GossipKey() // a rotation changes only this one
	}
	name := scaffold.Dir("").Keys()
	return []File{
		{FleetFile, ".", string(dir), nil},
		{FleetFile, scaffold.StateFile, dir.Description(), checkWith(scaffold.Load, string(dir))},
		{FleetFile, name.FleetCert(), keys.FleetCert(), checkWith(fleet.LoadRoots, keys.FleetCert())},
		{FleetFile, name.FleetKey(), keys.FleetKey(), checkCA},
		{FleetFile, name.Pepper(), keys.Pepper(), checkWith(config.ReadPepper, keys.Pepper())},
		{FleetFile, name.APIKeys(), keys.APIKeys(), checkKeys(keys.APIKeys(), keys.Pepper())},
		{FleetFile, name.GossipKey(), gossipKey, nil},
	}
}

func patterns(role Role, dir string, names ...string) (all []File) {
	for _, name := range names {
		all = append(all, File{Role: role, Path: filepath.Join(dir, name)})
	}
	return all
}

func checkKeys(keys, pepper string) func() error {
	return checkWith(config.Auth.LoadKeys, config.Auth{KeysFile: keys, PepperFile: pepper})
}

func checkWith[From, To any](load func(From) (To, error), from From) func() error {
	return func() error {
		_, err := load(from)
		return err
	}
}

// Check returns an error for the first of the installation's files that exists, but does not load.
func (i *Installation) Check() error {
	for _, f := range i.Files() {
		if f.Check == nil || IsAbsent(f.Path) {
			continue
		}
		if err := f.Check(); err != nil {
			return fmt.Errorf("%s does not load: %w", f.Path, err)
		}
	}
	return nil
}
