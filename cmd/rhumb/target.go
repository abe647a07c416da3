package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/cli/adminclient"
	"github.com/rhumb-lb/rhumb/cmd/internal/daemon"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
)

// targetHelp describes [home.Find].
const targetHelp = `The command works on the first of these, and names it:

  1. what --keys, --admin, --as or $RHUMB_CREDENTIAL selects
  2. a running rhumb serve, or a running agent outside any fleet
  3. the fleet of rhumb init or join
  4. the gateway that was started last, or else a new rhumb serve

It looks in $RHUMB_HOME, or else in ~/.local/state/rhumb and /var/lib/rhumb.`

// target is the installation that a command works on.
type target struct {
	*home.Installation
	isExplicit bool
}

// findTarget completes a selection from the command's admin flags, and returns its target.
func findTarget(cmd *cobra.Command, s home.Selection) target {
	s.Signs = cmd.Flags().Changed("as")
	if namesAdmin(cmd) {
		s.Admin = cmd.Flag("admin").Value.String()
	}
	return target{home.Find(s), s.IsExplicit()}
}

// warnOfOthers names what a user may have meant, but the command does not affect.
func (t target) warnOfOthers(cmd *cobra.Command) {
	cmd.PrintErr(formatWarnings(t.Warnings))
	isLastResort := t.Kind == home.Stopped && !t.isExplicit && os.Getenv(home.Variable) == ""
	if isLastResort && isListening(cmd.Context(), defaultServeAdmin) {
		cmd.PrintErrf("warning: the gateway at %s has another state directory, and is not affected; "+
			"run this command with sudo, or with that gateway's $%s\n", defaultServeAdmin, home.Variable)
	}
}

// sayTarget tells a person what a command works on.
func sayTarget(cmd *cobra.Command, what string) {
	if outputFormat(cmd) == "text" {
		cmd.PrintErrln("Target: " + what)
	}
}

// work names a target that is not a fleet, and calls do with the rights of its owner.
func (t target) work(cmd *cobra.Command, do func() error) error {
	sayTarget(cmd, t.String())
	return t.AsOwner(do)
}

func (t target) client() (*adminclient.Client, error) {
	return adminclient.New(adminclient.Options{Address: t.Admin, TokenFile: t.TokenFile})
}

// apply puts changed files into effect in each gateway of the state directory, and reports whether the target has confirmed that.
func (t target) apply(cmd *cobra.Command) (applied bool, err error) {
	for _, running := range home.RunningIn(t.Dir) {
		confirmed, failure := target{Installation: running}.reload(cmd)
		applied, err = applied || confirmed && running.Command == t.Command, errors.Join(err, failure)
	}
	return applied, err
}

func (t target) reload(cmd *cobra.Command) (applied bool, err error) {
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
	if !result.Signed && home.IsFile(t.Store().Path()) {
		return false, fmt.Errorf("the change is saved, but rhumb %s still runs an earlier release, and ignores it; restart it, as with rhumb restart", t.Command)
	}
	return true, nil
}

// note returns the line that says where a change is in effect, with its line break.
func (t target) note(applied bool) string {
	switch {
	case applied:
		return "\napplied by rhumb " + t.Command
	case t.Kind == home.Running:
		return ""
	case t.Dir != "":
		return "\nNo running gateway is affected. This applies when rhumb " + t.Command + " starts."
	default:
		return "\nNo gateway has confirmed this. Copy the file to every region; agents reload it automatically."
	}
}
