package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"os/user"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/install/home"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/home/statedir"
	"github.com/rhumb-lb/rhumb/cmd/internal/install/service"
	"github.com/rhumb-lb/rhumb/internal/text/shell"
)

func newService() *cobra.Command {
	install := &cobra.Command{
		Use: "install", Args: cobra.NoArgs,
		Short: "Make a running rhumb serve, or a joined machine, a systemd service",
		Long: `Run this machine's installation under systemd, now and after each reboot. The
state directory moves to /var/lib/rhumb, with its keys and usage. The flags of
rhumb serve become /etc/rhumb/serve.yaml. A joined machine need not be running.

If the settings name a file that the service cannot open, such as certbot's
certificate, the service gets a mirror that a timer keeps current. Run this
command again after you add such a file.

A running daemon first finishes its requests, and refuses new ones meanwhile. If
the service then fails, everything is put back. This needs root, and so do the
other commands afterwards.`,
		Example: "  sudo rhumb service install",
		RunE: onMachine(func(cmd *cobra.Command, m *service.Machine) error {
			result, err := m.Install(cmd.Context(), service.Request{StateDirs: stateDirsOfCaller(), Environ: os.Environ(), Parse: parseDaemonFlags})
			if result != nil {
				cmd.PrintErr(formatWarnings(result.Warnings))
			}
			if err != nil {
				return err
			}
			return show(cmd, installed(*result))
		}),
	}
	uninstall := &cobra.Command{
		Use: "uninstall", Args: cobra.NoArgs,
		Short: "Stop the service, and return its state directory",
		Long: `Stop the service once its requests have finished, and move /var/lib/rhumb back to
where rhumb service install found it. /etc/rhumb, the binary and the account stay.`,
		Example: "  sudo rhumb service uninstall",
		RunE: onMachine(func(cmd *cobra.Command, m *service.Machine) error {
			result, err := m.Uninstall(cmd.Context())
			if err != nil {
				return err
			}
			return show(cmd, uninstalled(*result))
		}),
	}
	refresh := &cobra.Command{
		Use: "refresh", Args: cobra.NoArgs,
		Short: "Give the service the current version of the files that it cannot open",
		Long: `Update the mirrors that rhumb service install has made, such as those of a renewed
certificate. The unit rhumb-mirror.timer does this every minute.`,
		Example: "  sudo rhumb service refresh",
		RunE: onMachine(func(cmd *cobra.Command, m *service.Machine) error {
			changed, err := m.Refresh()
			if len(changed) > 0 {
				err = errors.Join(show(cmd, refreshed(changed)), err)
			}
			return err
		}),
	}
	return newGroup("service", "Run Rhumb as a systemd service", install, refresh, uninstall)
}

func onMachine(do func(*cobra.Command, *service.Machine) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		m, err := service.Local(func(line string) { cmd.PrintErrln(line) })
		if err != nil {
			return err
		}
		if os.Geteuid() != 0 {
			dir, _ := home.Dir() // without one, root's applies
			return fmt.Errorf("this needs root; run: sudo %s=%s %s service %s", home.Variable, shell.Word(dir), shell.Word(m.Executable), cmd.Name())
		}
		// A lost terminal must not end the command halfway.
		_, release := signal.NotifyContext(context.WithoutCancel(cmd.Context()), syscall.SIGHUP, syscall.SIGPIPE)
		defer release()
		return do(cmd, m)
	}
}

// stateDirsOfCaller returns root's state directory, and that of the user who has called sudo.
func stateDirsOfCaller() (dirs []string) {
	if dir, err := home.Dir(); err == nil {
		dirs = append(dirs, dir)
	}
	if caller, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil && os.Getenv(home.Variable) == "" {
		if dir := statedir.Below(caller.HomeDir); len(dirs) == 0 || !home.SameFile(dir, dirs[0]) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// installed is the output of rhumb service install.
type installed service.Result

// String says where the service's files are.
func (r installed) String() string {
	return fmt.Sprintf("The service %s is working, and starts at boot.\nIts state is in %s, and its settings are in %s. Run rhumb as root from now on.", r.Unit, r.StateDir, r.Settings)
}

// refreshed is the output of rhumb service refresh.
type refreshed []string

// String names the files that have changed.
func (r refreshed) String() string { return "The service has the new " + strings.Join(r, ", ") + "." }

// uninstalled is the output of rhumb service uninstall.
type uninstalled service.Result

// String says how to go on.
func (r uninstalled) String() string {
	command := "rhumb serve with its flags"
	if r.StateDir == home.ServiceDir {
		command = "rhumb service install"
	} else if r.Unit == service.MemberUnit {
		command = "rhumb run"
	}
	return fmt.Sprintf("The service is stopped and removed. Keys and usage are in %s.\nTo serve again, use %s.", r.StateDir, command)
}
