package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rhumb-lb/rhumb/cmd/internal/access"
	"github.com/rhumb-lb/rhumb/internal/billing/budget"
	"github.com/rhumb-lb/rhumb/internal/billing/totals"
)

// correctionFlags are the flags with which rhumb prices set corrects the past.
type correctionFlags struct {
	since  string
	dryRun bool
}

// correct shows what a price changes from a past day on, and applies it.
func (f *correctionFlags) correct(ctx context.Context, s store, item budget.Item, price budget.Price) error {
	if c, isFleet := s.Store.(*changer); isFleet && c.usesCredential(s.cmd) {
		return badInput{errors.New("--since rewrites past bills, which needs an operator's certificate, not a credential")}
	}
	now := time.Now()
	since, err := parseSince(f.since, now)
	if err != nil {
		return badInput{err}
	}
	plan, err := access.PlanCorrection(ctx, s, item, price, since, totals.Series(s.target.Usage).Totals())
	if err != nil {
		return err
	}
	s.cmd.PrintErr(terminalWarnings(plan.Warnings))
	changes := costChanges(plan.Changes)
	if f.dryRun {
		return show(s.cmd, changes)
	}
	if wantsJSON(s.cmd) {
		s.cmd.PrintErrln(changes)
	} else if err := show(s.cmd, changes); err != nil {
		return err
	}
	if len(changes) > 0 && !confirm(s.cmd, "Apply this correction?") {
		return errors.New("nothing was changed")
	}
	receipt, err := plan.Apply(ctx)
	if err != nil {
		return err
	}
	if plan.IsRepeat {
		receipt.Notes = append(receipt.Notes, "this correction had been made before")
	}
	return s.report(fmt.Sprintf("since %s, a million tokens of %s cost: %s", since.Format(time.DateOnly), item, budget.Describe(price)), receipt)
}

// confirm asks a question if the command runs in a terminal, and otherwise reports true.
func confirm(cmd *cobra.Command, question string) bool {
	if !canAsk(cmd) {
		return true
	}
	cmd.PrintErr(question + " [y/N] ")
	answers := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // no answer means no
		answers <- strings.ToLower(strings.TrimSpace(line))
	}()
	select {
	case answer := <-answers:
		return answer == "y" || answer == "yes"
	case <-cmd.Context().Done():
		return false
	}
}

// canAsk reports whether a person can see a question and answer it.
func canAsk(cmd *cobra.Command) bool {
	in, isFile := cmd.InOrStdin().(*os.File)
	return isFile && isInteractive(in) && isInteractive(cmd.ErrOrStderr())
}

// isInteractive is like isTerminal, but does not take the null device for one.
func isInteractive(w io.Writer) bool {
	f, isFile := w.(*os.File)
	if !isFile || !isTerminal(f) {
		return false
	}
	own, _ := f.Stat()
	null, _ := os.Stat(os.DevNull)
	return !os.SameFile(own, null)
}

// costChanges is the output of rhumb prices set --dry-run.
type costChanges []totals.CostChange

// String formats a table with one row per month and team.
func (all costChanges) String() string {
	if len(all) == 0 {
		return "no recorded cost changes"
	}
	return textTable("MONTH\tTEAM\tTOKENS\tBEFORE\tAFTER", all, func(c totals.CostChange) []any {
		return []any{c.Month, terminalCell(c.Team), c.Tokens, c.Before, c.After}
	})
}
