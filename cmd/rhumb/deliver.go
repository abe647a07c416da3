package main

import (
	"cmp"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/internal/process/wakeup"
)

// deliveryPoll is how often a director is asked whether changed key files have reached the members.
const deliveryPoll = 250 * time.Millisecond

// runApply runs the shell command of the flag --apply, which copies changed key files to the members.
// Its output goes to standard error, so that standard output stays valid with -o json.
func runApply(cmd *cobra.Command, command string) error {
	if command == "" {
		return nil
	}
	sh := exec.CommandContext(cmd.Context(), "sh", "-c", command)
	sh.Stdout, sh.Stderr = cmd.ErrOrStderr(), cmd.ErrOrStderr()
	if err := sh.Run(); err != nil {
		return fmt.Errorf("--apply: %w", err)
	}
	return nil
}

// awaitMembers calls lagging until it returns no member. After wait it returns an error that names the
// remaining members; goal says what they have not done. It also retries errors, because a director may
// restart or be unreachable for a moment.
func awaitMembers(cmd *cobra.Command, wait time.Duration, goal string, lagging func() ([]string, error)) error {
	for end := time.Now().Add(wait); ; {
		members, err := lagging()
		if err == nil && len(members) == 0 {
			return nil
		}
		if time.Now().After(end) {
			return cmp.Or(err, fmt.Errorf("after %v, these members have not %s: %s", wait, goal, strings.Join(members, ", ")))
		}
		if !wakeup.Sleep(cmd.Context(), deliveryPoll) {
			return cmd.Context().Err()
		}
	}
}
