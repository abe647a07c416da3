package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/home"
)

// targetHelp describes [surroundings.choose].
const targetHelp = `The command works on the first of these, and names it:

  1. what --keys, --admin or --as selects
  2. a running rhumb serve, or a running agent outside any fleet
  3. the fleet of rhumb init or join
  4. the files of rhumb serve, where it was started last

It looks in $RHUMB_HOME, or else in ~/.local/state/rhumb and /var/lib/rhumb.`

// targetKind is what rhumb keys, routes and usage work on.
type targetKind uint8

const (
	targetFleet   targetKind = iota
	targetGateway            // one that runs on this machine, outside any fleet
	targetFiles              // files that no running gateway is known to read
)

// target is what a command works on.
type target struct {
	kind targetKind
	home.Gateway
}

// surroundings holds the facts from which a command's target follows. Paths are absolute.
type surroundings struct {
	keysFlag  string         // the value of --keys, if it was given
	admin     string         // the address that --admin or $RHUMB_ADMIN names
	signs     bool           // --as was given
	running   []home.Gateway // outside any fleet
	hasFleet  bool           // rhumb init or join has stored a context, or $RHUMB_OPERATOR is set
	idle      home.Gateway   // the files of rhumb serve where it was started last
	keysFiles []string       // those that exist: idle's, and then cwdKeys
	cwdKeys   string         // keys.yaml in the working directory, if it exists

	// These are only for warnings.
	otherIdle  []home.Gateway
	fleetAdmin string
}

// choose is the rule. Flags decide first, then a gateway that runs here, then the fleet, and last the files of one that
// is not running.
func (s *surroundings) choose() target {
	gateway := func(matches func(home.Gateway) bool) (target, bool) {
		if i := slices.IndexFunc(s.running, matches); i >= 0 {
			return target{targetGateway, s.running[i]}, true
		}
		return target{kind: targetFleet}, false
	}
	reads := func(file string) func(home.Gateway) bool {
		return func(g home.Gateway) bool { return file != "" && sameFile(g.Keys, file) }
	}
	switch {
	case s.keysFlag != "":
		if t, ok := gateway(reads(s.keysFlag)); ok {
			return t
		}
		return filesOf(s.keysFlag)
	case s.signs:
		return target{kind: targetFleet}
	case s.admin != "":
		t, _ := gateway(func(g home.Gateway) bool { return g.Admin == strings.TrimPrefix(s.admin, "http://") })
		return t
	case len(s.running) > 0:
		if t, ok := gateway(reads(s.cwdKeys)); ok {
			return t
		}
		return target{targetGateway, s.running[0]}
	case s.hasFleet:
		return target{kind: targetFleet}
	case len(s.keysFiles) > 0 && s.keysFiles[0] != s.idle.Keys:
		return filesOf(s.keysFiles[0])
	default:
		return target{targetFiles, s.idle}
	}
}

// filesOf returns the target that consists of a keys file and its pepper.
func filesOf(keys string) target {
	if service := home.ServeIn(home.ServiceDir); keys == service.Keys {
		return target{targetFiles, service}
	}
	return target{targetFiles, home.Gateway{Keys: keys, Pepper: pepperBeside(keys)}}
}

func sameFile(a, b string) bool {
	first, firstErr := os.Stat(a)
	second, secondErr := os.Stat(b)
	return a == b || firstErr == nil && secondErr == nil && os.SameFile(first, second)
}

// look gathers the facts for a command that has the admin flags.
func look(cmd *cobra.Command) *surroundings {
	stored, _, _ := home.FindContext() // a damaged context is no reason to refuse a file
	s := &surroundings{signs: cmd.Flags().Changed("as"), running: home.Running(), hasFleet: stored.IsFleet() || os.Getenv("RHUMB_OPERATOR") != ""}
	if namesAdmin(cmd) {
		s.admin = cmd.Flag("admin").Value.String()
	}
	if idle := home.Idle(); len(idle) > 0 {
		s.idle, s.otherIdle = idle[0], idle[1:]
	}
	if len(stored.Admin) > 0 {
		s.fleetAdmin = stored.Admin[0]
	}
	return s
}

// warnOfOthers names what a user may have meant, but the command does not affect.
func (s *surroundings) warnOfOthers(cmd *cobra.Command, t target) {
	if s.keysFlag != "" || s.admin != "" || s.signs {
		return
	}
	var warnings []string
	if s.hasFleet && t.kind != targetFleet {
		warnings = append(warnings, "this is for rhumb "+t.Command+", which is running; for the fleet, pass --admin "+s.fleetAdmin)
	}
	if s.cwdKeys != "" && !sameFile(s.cwdKeys, t.Keys) {
		warnings = append(warnings, "this ignores keys.yaml in the working directory; to use that, pass --keys keys.yaml")
	}
	if t.kind == targetFiles && os.Getenv(home.Variable) == "" && isListening(cmd.Context(), defaultServeAdmin) {
		warnings = append(warnings, "the gateway at "+defaultServeAdmin+" has another state directory, and is not affected; "+
			"run this command with sudo, or with that gateway's $"+home.Variable)
	}
	for _, other := range s.otherIdle {
		if t.kind == targetFiles {
			warnings = append(warnings, fmt.Sprintf("this does not affect a gateway that uses %s; for that one, set %s=%[1]s", other.Dir, home.Variable))
		}
	}
	cmd.PrintErr(formatWarnings(warnings))
}

// sayTarget tells a person what a command works on.
func sayTarget(cmd *cobra.Command, what string) {
	if cmd.Flag("output").Value.String() == "text" {
		cmd.PrintErrln("Target: " + what)
	}
}

// String describes a target that is not a fleet.
func (t target) String() string {
	switch {
	case t.kind == targetGateway:
		return fmt.Sprintf("rhumb %s, running with %s", t.Command, t.Dir)
	case t.Dir != "":
		return fmt.Sprintf("%s, where rhumb serve is not running", t.Dir)
	default:
		return t.Keys + ", which no gateway on this machine is known to read"
	}
}

// work names a target that is not a fleet, and calls do with the rights of its owner.
func (t target) work(cmd *cobra.Command, do func() error) error {
	sayTarget(cmd, t.String())
	return t.asOwner(do)
}

func (t target) asOwner(do func() error) error {
	if t.Dir == "" {
		return do()
	}
	restore, err := t.ActAsOwner()
	if err != nil {
		return err
	}
	defer restore()
	return do()
}

func (t target) client() (*adminclient.Client, error) {
	return adminclient.New(adminclient.Options{Address: t.Admin, TokenFile: t.TokenFile})
}

// apply puts changed files into effect, and reports whether a gateway has confirmed that.
func (t target) apply(cmd *cobra.Command) (applied bool, err error) {
	if t.kind != targetGateway {
		return false, nil
	}
	if t.Admin == "" {
		cmd.PrintErrln("warning: the gateway cannot be asked to confirm the change; it reloads its files within three seconds, and logs any error")
		return false, nil
	}
	c, err := t.client()
	var result daemon.ReloadResult
	if err == nil {
		err = c.Post(cmd.Context(), daemon.ReloadPath, struct{}{}, &result)
	}
	cmd.PrintErr(formatWarnings(result.Warnings))
	if errors.As(err, new(*adminclient.StatusError)) {
		return false, fmt.Errorf("the change is saved, but rhumb %s has not applied it, and still uses its previous keys and routes: %w", t.Command, err)
	} else if err != nil {
		return false, fmt.Errorf("the change is saved, but rhumb %s has not confirmed it: %w", t.Command, err)
	}
	return true, nil
}

// note returns the line that says where a change is in effect, with its line break.
func (t target) note(applied bool) string {
	switch {
	case applied:
		return "\napplied by rhumb " + t.Command
	case t.kind == targetGateway:
		return ""
	case t.Dir != "":
		return "\nNo running gateway is affected. This applies when rhumb serve starts."
	default:
		return "\nNo gateway has confirmed this. Copy the file to every region; agents reload it automatically."
	}
}
